"""A stand-in for systemd on one machine: it runs the installed unit's command as that file says."""

import signal
import socket
import subprocess
import threading
from contextlib import suppress

from tests.deploy.files import Unit
from tests.deploy.machines import Machine, Sandbox, stop

from fastpaxos_live.testing import wait_until

UNIT = "/etc/systemd/system/fastpaxos.service"
TEMPLATE = "/etc/systemd/system/fastpaxos@.service"
NOTIFY = "/run/notify"


class Service:
    """The service `fastpaxos`, or an instance of its template."""

    def __init__(self, machine: Machine, instance: str = "") -> None:
        self.machine = machine
        self._instance, self._notify = instance, NOTIFY + instance
        self.wrapper: list[str] = []  # words before those of ExecStart
        self.notes: list[str] = []  # the notifications since the last start
        self.exits: list[int] = []  # the codes of all exits that nobody asked for
        self._process: subprocess.Popen | None = None
        self._lock = threading.Lock()  # for _process
        self._is_closed = False
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(str(machine.path(self._notify)))
        self._socket.settimeout(0.2)
        machine.path(self._notify).chmod(0o777)
        self._thread = threading.Thread(target=self._supervise, daemon=True)
        self._thread.start()

    def systemctl(self, *words: str) -> None:
        match words:
            case ("start", "fastpaxos") | ("enable", "--now", "fastpaxos"):
                self.start()
            case ("stop", "fastpaxos"):
                self.stop()
            case ("restart", "fastpaxos"):
                self.stop()
                self.start()
            case _:
                raise AssertionError(f"there is no stand-in for {words}")

    def reload(self, text: str) -> None:
        """Replace the unit, from the next start on."""
        with self._lock:
            self.machine.path(UNIT).write_text(text)

    def start(self) -> None:
        """Start it; with Type=notify, return when it has said that it is ready."""
        exits = len(self.exits)
        with self._lock:
            assert self._process is None
            self.launch()
        if self._unit.get("Type") == "notify":
            wait_until(lambda: "READY=1" in self.notes or self.exits[exits:], f"READY=1 from {self.machine.name}")
            assert not self.exits[exits:], f"the start failed at {self.machine.name}"

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        with self._lock:
            process, self._process = self._process, None
        if process is not None:
            code = stop(process, how, float(self._unit.get("TimeoutStopSec", "90")))
            assert how != signal.SIGTERM or code in (0, -signal.SIGTERM), f"{self.machine.name} stopped with {code}"

    def launch(self) -> None:
        text = self.machine.path(TEMPLATE if self._instance else UNIT).read_text()
        unit = self._unit = Unit(text.replace("%l", self.machine.name).replace("%i", self._instance))
        user = unit.get("User")
        state = f"/var/lib/{unit.get('StateDirectory')}"
        self.machine.run(f"""
            mkdir -p {state}; chmod {unit.get("StateDirectoryMode", "755")} {state}
            [ $(stat -c %U {state}) = {user} ] || chown -R {user}: {state}""")
        env = dict(word.split("=", 1) for word in unit.all("Environment"))
        if unit.get("Type") == "notify":
            env |= {"NOTIFY_SOCKET": self._notify, "WATCHDOG_USEC": unit.get("WatchdogSec") + "000000"}
        writable = [state, *["/tmp"] * (unit.get("PrivateTmp") == "yes")]
        prelude = f'umask {unit.get("UMask", "022")}; export WATCHDOG_PID=$$; exec "$@"'
        self.notes = []
        self._process = self.machine.start(
            ["sh", "-c", prelude, "sh", *self.wrapper, *unit.all("ExecStart")], user=user, env=env,
            sandbox=Sandbox(writable) if unit.get("ProtectSystem") == "strict" else None)

    def _supervise(self) -> None:
        while not self._is_closed:
            with suppress(TimeoutError):
                said = self._socket.recv(4096).decode().splitlines()
                self.notes += said
            with self._lock:
                if self._process is not None and (code := self._process.poll()) is not None:
                    self.exits.append(code)
                    self._process = None
                    kept_down = str(code) in self._unit.all("RestartPreventExitStatus")
                    if self._unit.get("Restart") == "always" and not kept_down:
                        self.launch()

    def close(self) -> None:
        self._is_closed = True
        self._thread.join()
        self._socket.close()
        self.stop(signal.SIGKILL)
