"""Ends a replica whose memory is corrupt, and lets the next process say whether the disk is sound (PML 6.2)."""

from ..disk.memory_faults import Fault, blame_memory, is_open, keep_evidence, text_of
from .context import Context
from .exits import MemoryCorrupt, StateDiverged
from .runtime import ANY_THREAD


class MemoryFaults:
    """The memory faults of one replica."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._is_found = False
        self.known = len(context.data_dir.faults())  # found by earlier processes, as far as they are kept

    def start(self) -> None:
        if is_open(self._context.data_dir):
            self._context.spawn(self._explain)

    def found(self, fault: tuple[int, int, bytes, bytes, int]) -> None:
        """Keep the evidence, and end the process. The driver must send nothing any more."""
        self._is_found = True
        self._context.spawn(self._end, Fault._make(fault))

    async def _end(self, fault: Fault) -> None:
        context, data_dir = self._context, self._context.data_dir
        instance, again = context.replica.delivered(), True
        try:
            job = context.submit(ANY_THREAD, keep_evidence, data_dir, fault, instance, context.runtime.wall_ms())
            if not await job.reported.wait(context.limits.evidence_s):
                raise TimeoutError("the disk hangs")
            again = await job.result()
        except OSError as error:
            context.log.warning("the evidence of a memory fault can't be written", reason=str(error))
        text = text_of(fault, instance)
        context.fail(MemoryCorrupt(text) if again else StateDiverged(text, data_dir.directory.path))

    def _is_alone(self) -> bool:
        # That is also so after a recovery, until another replica votes. No peer has the state of a witness.
        return self._context.replica.status()["quorum"] == 1 or self._context.replica.is_witness()

    def _is_confirmed(self) -> bool:
        checks = self._context.replica.checks()
        return checks["same_us"] > 0 and not checks["doubted"]

    async def _explain(self) -> None:
        context, log = self._context, self._context.log
        while not self._is_alone() and not self._is_confirmed():
            if await context.stopping.wait(context.limits.vote_check_s):
                return
        if self._is_found:
            return
        if self._is_alone():
            log.warning("the state was reloaded from the disk after a memory fault; no peer can confirm it")
        else:
            log.warning("the reloaded state matches that of the peers: the memory was at fault, not the disk")
        try:
            await context.run(blame_memory, context.data_dir)
        except OSError as error:
            log.warning("the verdict about a memory fault can't be written", reason=error.strerror)
