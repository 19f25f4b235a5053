"""Lists the names that the Python SDK exports, from its source: importing it would need generated code."""

import ast
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Listing = dict[str, dict[str, Any]]


def describe(package: Path) -> Listing:
    """Describes each name in `__all__` and the public members of each class among them."""
    listing: Listing = {}
    init = package / "__init__.py"
    exported = _resolve(init, "__all__")
    assert isinstance(exported, ast.Assign | ast.AnnAssign) and exported.value
    for name in ast.literal_eval(exported.value):
        if definition := _resolve(init, name):
            listing.update(_entries(name, definition))
    return listing


def regressions(frozen: Listing, current: Listing) -> list[str]:
    problems = []
    for name, old in frozen.items():
        if (new := current.get(name)) is None:
            problems.append(f"{name} is missing")
            continue
        for key in ("kind", "returns", "type"):
            if old.get(key) and old[key] != new.get(key):
                problems.append(f"{name}: {key} was {old[key]} and is {new.get(key)}")
        problems += [f"{name} lost base {base}" for base in old.get("bases", []) if base not in new.get("bases", [])]
        changes = _parameter_changes(old.get("parameters", {}), new.get("parameters", {}))
        problems += [f"{name}: parameter {change}" for change in changes]
    return problems


def _parameter_changes(frozen: Listing, current: Listing) -> Iterator[str]:
    for name, old in frozen.items():
        if (new := current.get(name)) is None:
            yield f"{name} is missing"
        elif old["position"] is not None and old["position"] != new["position"]:
            yield f"{name} has moved"
        elif old["keyword"] and not new["keyword"]:
            yield f"{name} is no longer a keyword"
        # A wider union accepts every earlier argument.
        elif old["type"] and not set(old["type"].split(" | ")) <= set(new["type"].split(" | ")):
            yield f"{name} was {old['type']} and is {new['type']}"
    for name, new in current.items():
        if new["required"] and not frozen.get(name, {}).get("required"):
            yield f"{name} is now required"


def _resolve(module: Path, name: str) -> ast.stmt | None:
    """Finds the definition of a name, following relative imports."""
    for statement in ast.parse(module.read_text(encoding="utf-8")).body:
        if isinstance(statement, ast.ImportFrom) and statement.level and statement.module:
            for alias in statement.names:
                if (alias.asname or alias.name) == name:
                    path = module.parents[statement.level - 1].joinpath(*statement.module.split("."))
                    return _resolve(path / "__init__.py" if path.is_dir() else path.with_suffix(".py"), alias.name)
        elif name in _names(statement):
            is_alias = isinstance(statement, ast.Assign) and isinstance(statement.value, ast.Name)
            return _resolve(module, ast.unparse(statement).rpartition("= ")[2]) if is_alias else statement
    return None


def _names(node: ast.AST) -> list[str]:
    if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
        return [node.name]
    if isinstance(node, ast.Assign):
        return [ast.unparse(target) for target in node.targets]
    return [ast.unparse(node.target)] if isinstance(node, ast.AnnAssign) else []


def _is_public(name: str) -> bool:
    return name.isidentifier() and (not name.startswith("_") or name.endswith("__"))


def _entries(name: str, node: ast.AST) -> Iterator[tuple[str, dict[str, Any]]]:
    if isinstance(node, ast.ClassDef):
        yield name, {"kind": "class", "bases": [ast.unparse(base) for base in node.bases]}
        members: list[tuple[str, ast.AST]] = [(member, child) for child in node.body for member in _names(child)]
        for child in ast.walk(node):
            members += [(it.removeprefix("self."), child) for it in _names(child) if it.startswith("self.")]
        for member, definition in members:
            if _is_public(member):
                yield from _entries(f"{name}.{member}", definition)
    elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        if "property" in map(ast.unparse, node.decorator_list):
            yield name, {"kind": "attribute", "type": _text(node.returns)}
        else:
            kind = "function" if isinstance(node, ast.FunctionDef) else "coroutine"
            yield name, {"kind": kind, "parameters": dict(_parameters(node.args)), "returns": _text(node.returns)}
    elif isinstance(node, ast.AnnAssign):
        yield name, {"kind": "attribute", "type": _text(node.annotation)}
    else:
        # `self.nodes = NodeServiceStub(...)` determines the type.
        called = _text(node.value.func) if isinstance(node, ast.Assign) and isinstance(node.value, ast.Call) else ""
        yield name, {"kind": "attribute", "type": called if called[:1].isupper() else ""}


def _parameters(arguments: ast.arguments) -> Iterator[tuple[str, dict[str, Any]]]:
    def entry(argument: ast.arg, position: int | None, required: bool) -> dict[str, Any]:
        keyword = argument not in arguments.posonlyargs
        return {"position": position, "keyword": keyword, "required": required, "type": _text(argument.annotation)}

    positional = arguments.posonlyargs + arguments.args
    for position, argument in enumerate(positional):
        yield argument.arg, entry(argument, position, position < len(positional) - len(arguments.defaults))
    for argument, default in zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True):
        yield argument.arg, entry(argument, None, default is None)
    for stars, variadic in (("*", arguments.vararg), ("**", arguments.kwarg)):
        if variadic:
            yield stars, entry(variadic, None, False)


def _text(node: ast.expr | None) -> str:
    return ast.unparse(node) if node else ""
