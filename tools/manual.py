"""Hooks of MkDocs, which make a site of pages that are written for a repository's browser.

* The README is the first page, and docs/contents.md is the navigation.
* A link may leave docs/. A page there joins the site; any other file or directory is shown on a page under files/.
* Anchors, lists and tables follow GitHub's rules, which are not those of Python-Markdown.
* The theme would load Mermaid from another host, so the site gets a copy from npm. Without one, diagrams stay text.
"""

import hashlib
import logging
import posixpath
import re
import subprocess
import tarfile
from collections.abc import Iterator
from pathlib import Path

from markdown_it import MarkdownIt
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page
from mkdocs.utils import get_relative_url
from pymdownx.superfences import fence_code_format

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
README = ROOT / "README.md"
CONTENTS = DOCS / "contents.md"
LINK = re.compile(r"(?<=\]\()(?!\w+:)[^)#\s]+(?=[)#])")  # the path in a relative link
LANGUAGES = {".py": "python", ".yaml": "yaml", ".json": "json", ".service": "ini", ".toml": "toml"}
COMMONMARK = MarkdownIt("commonmark").enable("table")
MERMAID_VERSION = "11.17.2"
MERMAID_SHA256 = "6ad2f42c3fc26bbf9e45cbb6d11898972573ea52b33a5f4ff51952899f950ffd"  # of npm's package
MERMAID_PACKAGE = ROOT / f"build/mermaid-{MERMAID_VERSION}.tgz"
MERMAID_SCRIPT = "assets/mermaid/mermaid.min.js"
MERMAID_FILES = {MERMAID_SCRIPT: "package/dist/mermaid.min.js", "assets/mermaid/LICENSE": "package/LICENSE"}
NPM_TIMEOUT_S = 120
LOG = logging.getLogger("mkdocs.hooks.manual")


def uri_of(path: Path) -> str:
    """Return the place of a file or directory in the site."""
    if path == README:
        return "index.md"
    if path.is_relative_to(DOCS) and not path.is_dir():
        return path.relative_to(DOCS).as_posix()
    name = path.relative_to(ROOT).as_posix()
    return name if path.suffix == ".md" else f"files/{name}.md"


def targets(page: Path, text: str) -> Iterator[Path]:
    """Yield what the links of a text lead to. MkDocs reports those that lead nowhere."""
    for link in LINK.findall(text):
        if (target := (page.parent / link).resolve()).exists() and target.is_relative_to(ROOT):
            yield target


def relinked(page: Path, text: str) -> str:
    def in_site(link: re.Match[str]) -> str:
        target = next(targets(page, f"]({link[0]})"), None)
        return posixpath.relpath(uri_of(target), posixpath.dirname(uri_of(page)) or ".") if target else link[0]

    return LINK.sub(in_site, text)


def spaced(text: str) -> str:
    """Indent the content of list items by four spaces, and put an empty line before each block that lacks one."""
    lines = text.split("\n")
    shifts, begins = [0] * len(lines), set()
    for token in COMMONMARK.parse(text):
        if token.map is None:
            continue
        first, end = token.map
        if token.type == "list_item_open":
            marker = re.match(r" *(\S+ +)", lines[first])
            for number in range(first + 1, end):
                shifts[number] += max(0, 4 - len(marker[1])) if marker else 0
        elif token.type in ("bullet_list_open", "ordered_list_open", "table_open", "fence", "html_block"):
            begins |= {first, end}
    return "\n".join(
        "\n" * (number in begins and bool(line.strip() and number and lines[number - 1].strip()))
        + " " * shift * bool(line) + line
        for number, (shift, line) in enumerate(zip(shifts, lines, strict=True))
    )  # fmt: skip


def unescaped(text: str) -> str:
    """Drop the backslash before a bar in the code of a table: GitHub needs it, and Python-Markdown would show it."""
    def in_row(row: re.Match[str]) -> str:
        return re.sub(r"`[^`]*`", lambda code: code[0].replace("\\|", "|"), row[0])

    return re.sub(r"^\|.*", in_row, text, flags=re.M)


def shown(path: Path) -> str:
    """Return a page that shows a file which is no Markdown, or lists the pages of a directory."""
    head = f"---\nsearch:\n  exclude: true\n---\n# {path.relative_to(ROOT).as_posix()}\n\n"
    if path.is_dir():
        links = "".join(f"* [{page.stem}]({path.name}/{page.name})\n" for page in sorted(path.glob("*.md")))
        return head + relinked(path, links)
    return f"{head}````{LANGUAGES.get(path.suffix, 'text')}\n{path.read_text()}````\n"


def navigation() -> list[object]:
    """Return the pages that the contents list, in sections named by its headings."""
    sections = re.findall(r"^## (.*?)\n(.*?)(?=^## |\Z)", CONTENTS.read_text(), re.M | re.S)
    pages = ({name: [*map(uri_of, targets(CONTENTS, links))]} for name, links in sections)
    return [{"Overview": "index.md"}, uri_of(CONTENTS), *pages]


def has_mermaid() -> bool:
    return MERMAID_PACKAGE.exists() and hashlib.sha256(MERMAID_PACKAGE.read_bytes()).hexdigest() == MERMAID_SHA256


def fetch_mermaid() -> bool:
    """Download Mermaid's package unless it is there, and return whether it now is. None of its code runs here."""
    if has_mermaid():
        return True
    MERMAID_PACKAGE.parent.mkdir(exist_ok=True)
    command = ["npm", "pack", "--silent", "--ignore-scripts", f"mermaid@{MERMAID_VERSION}"]
    try:
        subprocess.run(command, cwd=MERMAID_PACKAGE.parent, check=True, capture_output=True, timeout=NPM_TIMEOUT_S)
    except (OSError, subprocess.SubprocessError) as error:
        LOG.info("Diagrams stay text, because npm did not fetch Mermaid: %s", error)
        return False
    if not (is_intact := has_mermaid()):
        LOG.warning("%s has a wrong checksum", MERMAID_PACKAGE)  # a warning fails the build
    return is_intact


def mermaid_files(config: MkDocsConfig) -> Iterator[File]:
    with tarfile.open(MERMAID_PACKAGE) as package:
        for uri, name in MERMAID_FILES.items():
            member = package.extractfile(name)
            assert member is not None, "the checksum vouches for the package's files"
            yield File.generated(config, uri, content=member.read())


def on_config(config: MkDocsConfig) -> None:
    config.nav = navigation()
    config.mdx_configs["toc"]["slugify"] = lambda title, _: re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")
    if fetch_mermaid():
        fence = {"name": "mermaid", "class": "mermaid", "format": fence_code_format}
        config.mdx_configs["pymdownx.superfences"] = {"custom_fences": [fence]}


def on_files(files: Files, config: MkDocsConfig) -> None:
    files.append(File.generated(config, "manual.css", abs_src_path=str(ROOT / "tools/manual.css")))
    if has_mermaid():
        for script in mermaid_files(config):
            files.append(script)
    waiting, done = [README, *DOCS.rglob("*.md")], set()
    while waiting:
        if (path := waiting.pop()) in done:
            continue
        done.add(path)
        file = files.get_file_from_path(uri_of(path))
        if path.suffix == ".md":
            waiting += targets(path, text := path.read_text())
            # Pygments would grey a command out as output if its prompt names a machine, as `db1$` does.
            content = unescaped(spaced(relinked(path, text))).replace("```console\n", "```text\n")
        elif file is None:
            content = shown(path)
        else:
            continue  # a picture in docs/
        if file is None:
            files.append(File.generated(config, uri_of(path), content=content))
        else:
            file.content_string = content


def on_page_content(html: str, page: Page, **_: object) -> str:
    """Load Mermaid before the theme's script looks for it, and only on pages with a diagram: it has 3 MB."""
    if '<pre class="mermaid">' not in html:
        return html
    return f'{html}<script src="{get_relative_url(MERMAID_SCRIPT, page.url)}"></script>'
