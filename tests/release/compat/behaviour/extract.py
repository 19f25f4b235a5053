"""Extracts the examples from the documentation of a release."""

import json
import re
import shutil
from pathlib import Path

# This test runs the manual's commands. It lists the pages in the order that they depend on.
GUIDE_TEST = "tests/integration/tests/dev/guide.rs"
TOUR = "docs/guides/tour.md"

# A comment, or the indented lines that follow an empty line.
COMMENT_OR_BLOCK = re.compile(r"^<!--(.*?)-->|(?<=\n\n)(    [^\n]*\n(?:\n*    [^\n]*\n)*)", re.MULTILINE | re.DOTALL)
TOML = re.compile(r"\[|\S+ = ")


def extract(source: Path, output: Path) -> None:
    _write(output / "tour.json", shell_blocks(TOUR, (source / TOUR).read_text(encoding="utf-8")))

    manual: dict[str, dict[str, str]] = {}
    for page in manual_pages(source):
        manual |= shell_blocks(page, (source / page).read_text(encoding="utf-8"))
    _write(output / "manual.json", manual)

    _write(output / "sdk-readme.json", python_blocks((source / "sdk/python/README.md").read_text(encoding="utf-8")))
    for directory in ("sdk/python/examples", "docs/examples"):
        for program in (source / directory).glob("*.py"):
            shutil.copyfile(program, output / program.name)


def _write(file: Path, examples: object) -> None:
    # The scripts read these files uncompressed.
    file.write_text(json.dumps(examples, indent=1, ensure_ascii=False) + "\n", encoding="utf-8")


def manual_pages(source: Path) -> list[str]:
    pages = re.search(r"GUIDE_PAGES: &\[&str\] = &\[(.*?)\]", (source / GUIDE_TEST).read_text(), re.S)
    if not pages:
        raise RuntimeError(f"{GUIDE_TEST} has no list GUIDE_PAGES")
    return [f"docs/{name}" for name in re.findall(r'([\w/-]+\.md)"', pages[1])]


def shell_blocks(page: str, text: str) -> dict[str, dict[str, str]]:
    """Maps PAGE:LINE to a block's `script`, and its comments `first` and `not run`."""
    blocks, comments = {}, {}
    for match in COMMENT_OR_BLOCK.finditer(text):
        if match[1] is not None:
            kind, _, content = match[1].strip().partition(":")
            if kind in ("first", "not run"):
                comments[kind] = content.strip()
        elif not TOML.match(script := re.sub(r"(?m)^    ", "", match[2])):
            line = text.count("\n", 0, match.start()) + 1
            blocks[f"{page}:{line}"] = comments | {"script": script}
            comments = {}
    return blocks


def python_blocks(text: str) -> dict[str, str]:
    blocks = {}
    for match in re.finditer(r"^```python\n(.*?)^```", text, re.MULTILINE | re.DOTALL):
        line = text.count("\n", 0, match.start()) + 1
        blocks[f"sdk/python/README.md:{line}"] = match[1]
    return blocks
