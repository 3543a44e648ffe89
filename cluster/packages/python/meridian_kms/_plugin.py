"""The pytest side: options, shared servers, and the lifetime of faults."""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
import os
import re
import secrets
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

import pytest

from ._faults import Faults
from ._server import Address, ServerOptions, attach, serve

if TYPE_CHECKING:
    from . import Meridian

_SERVER_OPTIONS = {
    "regions": "Regions of the server",
    "seed_file": "YAML file of keys to create at start-up",
    "identity_file": "YAML file of accounts, users and roles",
    "flags": "further flags of meridian serve",
}
_LIST_OPTIONS = ("regions", "flags")
_OPTIONS = (*_SERVER_OPTIONS, "private", "account")

_shared: dict[ServerOptions, Address] = {}
_running: dict[str, Faults] = {}  # by test ID


def pytest_addoption(parser: pytest.Parser) -> None:
    for name, description in _SERVER_OPTIONS.items():
        parser.addini(f"meridian_{name}", description, type="args" if name in _LIST_OPTIONS else "string")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", f"meridian({', '.join(_OPTIONS)}): options of the meridian fixture")


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """Fail a passing test whose rule never matched. In teardown, it would still count as passed."""
    __tracebackhide__ = True
    if faults := _running.get(item.nodeid):
        faults.check()


def for_session(request: pytest.FixtureRequest, program: str | None, cls: type[Meridian]) -> Iterator[Meridian]:
    config = request.config
    address = _shared_server(config, program, _server_options(config, _ini_options(config)))
    meridian = cls(address.url, address.folder)
    yield meridian
    meridian.heal()
    meridian._faults.check()


def for_test(request: pytest.FixtureRequest, program: str | None, session: Meridian) -> Iterator[Meridian]:
    config, test = request.config, request.node.nodeid
    marked = _marker_options(request.node)
    options = _server_options(config, {**_ini_options(config), **marked})
    with contextlib.ExitStack() as stack:
        if marked.get("private"):
            address = stack.enter_context(serve(program, options))
        elif marked.keys() & _SERVER_OPTIONS:
            address = _shared_server(config, program, options)
        else:  # projects may override the meridian_process fixture
            address = Address(session.url, session.folder)
        faults = Faults()
        account = marked.get("account") or _new_account(test)
        meridian = dataclasses.replace(session, url=address.url, folder=address.folder, account=account, _faults=faults)
        if not marked.get("private"):
            meridian._skip_earlier_calls()
        _running[test] = faults
        stack.callback(_running.pop, test)
        yield meridian
        if not marked.get("private"):
            meridian.heal()


def _shared_server(config: pytest.Config, program: str | None, options: ServerOptions) -> Address:
    if options not in _shared:
        stack = contextlib.ExitStack()
        config.add_cleanup(stack.close)
        _shared[options] = attach(options) or stack.enter_context(serve(program, options))
        stack.callback(_shared.pop, options)
    return _shared[options]


def _new_account(test: str) -> str:
    # secrets, unlike random, is unaffected by tests that seed the global generator.
    seed = os.environ.get("MERIDIAN_ACCOUNT_SEED") or secrets.token_hex()
    digest = hashlib.sha256(f"{seed}\n{test}".encode()).digest()
    return f"{int.from_bytes(digest[:8], 'big') % 10**12:012}"


def _ini_options(config: pytest.Config) -> dict[str, Any]:
    try:
        return {name: config.getini(f"meridian_{name}") for name in _SERVER_OPTIONS}
    except ValueError:  # the fixtures were imported without loading the plugin
        return {}


def _marker_options(node: pytest.Item) -> dict[str, Any]:
    """Merge the markers of the module, class and test. The closest one wins."""
    options: dict[str, Any] = {}
    for marker in node.iter_markers("meridian"):
        if marker.args:
            raise TypeError(f"the meridian marker takes only keyword arguments: {', '.join(_OPTIONS)}")
        options = {**marker.kwargs, **options}
    for name, value in options.items():
        if name not in _OPTIONS:
            raise TypeError(f"unknown meridian option {name!r}: want one of {', '.join(_OPTIONS)}")
        if name in _LIST_OPTIONS and not isinstance(value, (list, tuple)):
            raise TypeError(f"meridian option {name} is {value!r}: want a list of strings")
        if name == "account" and not (isinstance(value, str) and re.fullmatch("[0-9]{12}", value)):
            raise TypeError(f"meridian option account is {value!r}: want a string of 12 digits")
    return options


def _server_options(config: pytest.Config, options: dict[str, Any]) -> ServerOptions:
    def path(name: str) -> str:
        return str(config.rootpath / options[name]) if options.get(name) else ""

    return ServerOptions(
        regions=tuple(options.get("regions", ())),
        seed_file=path("seed_file"),
        identity_file=path("identity_file"),
        flags=tuple(map(str, options.get("flags", ()))),
    )
