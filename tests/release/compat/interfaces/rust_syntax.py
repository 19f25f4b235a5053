"""Renders the types, bounds and generics of rustdoc's JSON as Rust source."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any

# rustdoc names an item by the module that defines it, which may be private.
PUBLIC_PATHS = (
    (r"^(core|alloc)::", "std::"),
    (r"^std::(collections|future|io|ops|panic|task)::.*::", r"std::\1::"),
    (r"^(bessemer_client|bessemer_runtime::tls|prost_types)::.*::", r"\1::"),
    (r"^prost::(error|message|name)::", "prost::"),
    (r"^bytes::bytes::", "prost::bytes::"),
    (r"^bytes::buf::.*::", "prost::bytes::"),
    (r"^futures_core::stream::", "futures::stream::"),
    (r"^http::", "tonic::codegen::http::"),
    (r"^(http_body|tower_service)::", "tonic::codegen::"),
    (r"^tokio::sync::mpsc::.*::", "tokio::sync::mpsc::"),
    (r"^tonic::(request|response|status)::", "tonic::"),
    (r"^tonic::(client|codec)::.*::", r"tonic::\1::"),
)


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


@dataclass(frozen=True)
class Syntax:
    # The `paths` table of one crate.
    paths: dict[str, Any]
    # The text for `Self`.
    self_type: str = "Self"
    # The `where` clause in which a shorthand such as `T::Error` is resolved.
    predicates: Sequence[Any] = ()

    def name(self, item_id: int) -> str:
        name = "::".join(self.paths[str(item_id)]["path"])
        for pattern, replacement in PUBLIC_PATHS:
            name = re.sub(pattern, replacement, name)
        return name

    def path(self, path: Any, constraints: Iterable[str] = ()) -> str:
        if signature := (path["args"] or {}).get("parenthesized"):
            inputs = ", ".join(map(self.type, signature["inputs"]))
            return f"{self.name(path['id'])}({inputs}) -> {self.type(signature['output'])}"
        arguments = path["args"]["angle_bracketed"] if path["args"] else {"args": [], "constraints": []}
        parts = [argument.get("lifetime") or self.type(argument["type"]) for argument in arguments["args"]]
        for constraint in arguments["constraints"]:
            parts.append(f"{constraint['name']} = {self.type(constraint['binding']['equality']['type'])}")
        return self.name(path["id"]) + angled([*parts, *constraints])

    def type(self, node: Any) -> str:
        match node:
            case None:
                return "()"
            case {"generic": "Self"}:
                return self.self_type
            case {"generic": str(name)} | {"primitive": str(name)}:
                return name
            case {"resolved_path": path}:
                return self.path(path)
            case {"tuple": items}:
                return "(" + "".join(f"{self.type(item)}," for item in items) + ")"
            case {"slice": item}:
                return f"[{self.type(item)}]"
            case {"borrowed_ref": {"lifetime": lifetime, "is_mutable": is_mutable, "type": target}}:
                return "&" + " ".join(filter(None, [lifetime, is_mutable and "mut", self.type(target)]))
            case {"impl_trait": bounds}:
                return f"impl {self.bounds(bounds)}"
            case {"dyn_trait": {"traits": traits, "lifetime": lifetime}}:
                return "dyn " + " + ".join(filter(None, [*(self.path(it["trait"]) for it in traits), lifetime]))
            case {"qualified_path": {"name": name, "self_type": owner, "trait": trait}}:
                trait = trait if trait["path"] else self._bound_on(owner, trait["id"])
                prefix = f"<{self.type(owner)} as {self.path(trait)}>" if trait else self.type(owner)
                return f"{prefix}::{name}"
        raise ValueError(f"cannot render the type {node}")

    def _bound_on(self, owner: Any, trait_id: int) -> Any:
        """Returns the trait with the arguments that the `where` clause gives it, if it does."""
        for predicate in self.predicates:
            match predicate:
                case {"bound_predicate": {"type": bounded, "bounds": [{"trait_bound": {"trait": trait}}]}}:
                    if bounded == owner and trait["id"] == trait_id and trait["args"]:
                        arguments = trait["args"]["angle_bracketed"] | {"constraints": []}
                        return trait | {"args": {"angle_bracketed": arguments}}
        return None

    def bounds(self, bounds: Iterable[Any]) -> str:
        return " + ".join(map(self._bound, bounds))

    def _bound(self, bound: Any) -> str:
        match bound:
            case {"trait_bound": {"trait": trait, "modifier": "none", "generic_params": []}}:
                return self.path(trait)
            case {"outlives": str(lifetime)}:
                return lifetime
            case {"use": []}:
                return "use<>"
        raise ValueError(f"cannot render the bound {bound}")

    def generics(self, *scopes: Any) -> tuple[str, str]:
        """Returns the parameter list and the `where` clause of these scopes together."""
        parameters = []
        predicates = []
        for scope in scopes:
            for parameter in scope["params"]:
                kind = parameter["kind"].get("type", {})
                # A synthetic parameter stands for an `impl Trait` argument.
                if not kind.get("is_synthetic"):
                    bounds = self.bounds(kind.get("bounds", []))
                    parameters.append(parameter["name"] + (bounds and f": {bounds}"))
            scoped = replace(self, predicates=scope["where_predicates"])
            for predicate in scope["where_predicates"]:
                if bound := predicate.get("bound_predicate"):
                    predicates.append(f"{scoped.type(bound['type'])}: {scoped.bounds(bound['bounds'])}")
                else:
                    bound = predicate["lifetime_predicate"]
                    predicates.append(f"{bound['lifetime']}: {' + '.join(bound['outlives'])}")
        parameters.sort(key=lambda parameter: not parameter.startswith("'"))
        return angled(parameters), f" where {', '.join(predicates)}" if predicates else ""
