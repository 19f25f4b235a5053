"""Renders typed service stubs, for the blocking client or the asyncio client."""

import textwrap

from .model import Items, Rpc, Service, snake_case

MODULE = '''\
"""Typed service stubs. Generated from the protos: do not edit."""

from __future__ import annotations

from typing_extensions import Unpack

{imports}
from bessemer._core.blocking import run
from bessemer._core.caller import Caller
from bessemer._core.paging import Pages
from bessemer._core.source import Flattened
from bessemer._core.streaming import open_stream
from bessemer._core.transport import Method
from bessemer.options import CallOptions
from bessemer.streams import {prefix}DuplexStream, {prefix}Stream, RpcStream
{stubs}

class {prefix}Services:
    """One stub for each service that members serve."""

    def __init__(self, caller: Caller) -> None:
{attributes}
'''

STUB = """

class {prefix}{name}Stub:
{docstring}

    def __init__(self, caller: Caller) -> None:
        self._caller = caller
{methods}"""

METHOD = """
    _{rpc.name} = Method(
        "{rpc.path}", {rpc.request}, {rpc.response}, is_slow={rpc.is_slow}, is_duplex={rpc.streams_requests}
    )

    {define} {rpc.name}(self, request: {rpc.request}, **options: Unpack[CallOptions]) -> {returns}:
{docstring}
        return {result}
"""

PAGERS = '''
    def iter_{noun}(
        self, request: {rpc.request} | None = None, **options: Unpack[CallOptions]
    ) -> {prefix}Stream[{items.type}]:
        """Iterates over the items of all pages of `{rpc.name}`. Options apply to each page."""
        return {prefix}Stream(Flattened({pages}, lambda page: page.{items.field}))

    def pages_of_{noun}(
        self, request: {rpc.request} | None = None, **options: Unpack[CallOptions]
    ) -> {prefix}Stream[{rpc.response}]:
        """Iterates over the pages of `{rpc.name}`. Options apply to each page."""
        return {prefix}Stream({pages})
'''


def stub_module(services: list[Service], *, is_async: bool) -> str:
    prefix = "Async" if is_async else ""
    rpcs = [rpc for service in services for rpc in service.rpcs]
    types = [name for rpc in rpcs for name in (rpc.request, rpc.response)]
    types += [rpc.items.type for rpc in rpcs if rpc.items]
    modules = {name.rpartition(".")[0] for name in types}
    return MODULE.format(
        prefix=prefix,
        imports="\n".join(f"import {module}" for module in sorted(modules)),
        stubs="".join(_stub(service, prefix) for service in services),
        attributes="\n".join(f"        self.{it.attribute} = {prefix}{it.name}Stub(caller)" for it in services),
    )


def _stub(service: Service, prefix: str) -> str:
    methods = [_method(rpc, prefix) for rpc in service.rpcs]
    methods += [_pagers(rpc, rpc.items, prefix) for rpc in service.rpcs if rpc.items]
    docstring = _docstring(service.comment or service.name, 4)
    return STUB.format(prefix=prefix, name=service.name, docstring=docstring, methods="".join(methods))


def _method(rpc: Rpc, prefix: str) -> str:
    define, complete = ("async def", "await {}") if prefix else ("def", "run({})")
    opening = f"open_stream(self._caller, self._{rpc.name}, request, options)"
    opened = complete.format(opening)
    if rpc.streams_requests:
        returns, result = f"{prefix}DuplexStream[{rpc.request}, {rpc.response}]", f"{prefix}DuplexStream({opened})"
    elif rpc.streams_responses and prefix:
        returns, result = f"AsyncStream[{rpc.response}]", f"AsyncStream({opened})"
    elif rpc.streams_responses:
        returns, result = f"RpcStream[{rpc.response}]", f"RpcStream({opening})"
    else:
        returns = rpc.response
        result = complete.format(f"self._caller.with_options(**options).call(self._{rpc.name}, request)")
    docstring = _docstring(rpc.comment or rpc.name, 8)
    return METHOD.format(rpc=rpc, define=define, returns=returns, docstring=docstring, result=result)


def _pagers(rpc: Rpc, items: Items, prefix: str) -> str:
    pages = f"Pages(self._caller.with_options(**options), self._{rpc.name}, request)"
    noun = snake_case(rpc.name.removeprefix("List"))
    return PAGERS.format(rpc=rpc, items=items, prefix=prefix, pages=pages, noun=noun)


def _docstring(text: str, indent: int) -> str:
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return textwrap.indent(f'"""{escaped}"""', " " * indent)
