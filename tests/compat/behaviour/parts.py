"""Finds the parts of a release's scripts, and the frozen inputs of each."""

import ast
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Part:
    """A function that a script lists in `PARTS`. It gets a cluster of its own."""

    name: str
    script: Path
    # The script's statements that the function depends on, without comments and layout.
    code: tuple[str, ...]
    # The name and content of each frozen file that those statements name, such as an example.
    files: frozenset[tuple[str, bytes]]

    @property
    def runs_examples(self) -> bool:
        return self.script.name == "examples.py"


def parts(directory: Path) -> list[Part]:
    """Lists the parts in a release's directory `behaviour`. Runs none of its code."""
    scripts = sorted(directory.glob("*.py"))
    files = {(file.name, file.read_bytes()) for file in (*scripts, *directory.glob("examples/*.*"))}
    found: dict[str, Part] = {}
    for script in scripts:
        statements = ast.parse(script.read_bytes()).body
        lists = [it.value for it in statements if isinstance(it, ast.Assign) and "PARTS" in _defined(it)]
        for name in (name for each in lists for name in _used(each)):
            if name in found:
                raise ValueError(f"two parts are named `{name}`")
            needed = _needed(name, statements)
            constants = {node.value for it in needed for node in ast.walk(it) if isinstance(node, ast.Constant)}
            named = frozenset(file for file in files if any(file[0] in str(it) for it in constants))
            found[name] = Part(name, script, tuple(map(ast.unparse, needed)), named)
    return list(found.values())


def _needed(name: str, statements: list[ast.stmt]) -> list[ast.stmt]:
    """Selects the definition of `name`, each statement that is no definition, and all they use."""
    definitions = defaultdict(list)
    for statement in statements:
        for defined in _defined(statement):
            definitions[defined].append(statement)
    pending = definitions[name] + [it for it in statements if not _defined(it) and not _is_docstring(it)]
    needed = set()
    while pending:
        if (statement := pending.pop()) not in needed:
            needed.add(statement)
            pending += [it for used in _used(statement) for it in definitions[used]]
    return [it for it in statements if it in needed]


def _defined(statement: ast.stmt) -> list[str]:
    match statement:
        case ast.FunctionDef(name=name) | ast.Assign(targets=[ast.Name(id=name)]):
            return [name]
        case ast.Import(names=names) | ast.ImportFrom(names=names):
            return [it.asname or it.name.partition(".")[0] for it in names if it.name != "*"]
    return []


def _used(tree: ast.AST) -> list[str]:
    return [node.id for node in ast.walk(tree) if isinstance(node, ast.Name)]


def _is_docstring(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)
