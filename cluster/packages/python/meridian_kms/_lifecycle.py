"""The entry points that need no pytest, which pair a server with an account."""

from __future__ import annotations

import atexit
import collections
import contextlib
import hashlib
import os
import re
import secrets
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from ._meridian import DEFAULT_ACCOUNT, Meridian
from ._server import Address, ServerOptions, attach, serve

if TYPE_CHECKING:
    import unittest

LIST_OPTIONS = ("regions", "flags")
OPTIONS = ("regions", "seed_file", "identity_file", "flags", "private", "account", "nodes")

_shared: dict[ServerOptions, Address] = {}
_shared_cleanup = contextlib.ExitStack()
atexit.register(_shared_cleanup.close)

_accounts_issued: collections.Counter[str] = collections.Counter()  # by test ID


def start(
    *,
    regions: Sequence[str] = (),
    seed_file: str | os.PathLike[str] | None = None,
    identity_file: str | os.PathLike[str] | None = None,
    flags: Sequence[str] = (),
    private: bool = False,
    account: str = DEFAULT_ACCOUNT,
    nodes: int | None = None,
) -> Meridian:
    """Start a server, or attach to MERIDIAN_ENDPOINT, and return when every Region is ready.

    The server runs until `stop` is called or this process ends.
    """
    given = {
        "regions": regions,
        "seed_file": seed_file,
        "identity_file": identity_file,
        "flags": flags,
        "private": private,
        "account": account,
        "nodes": nodes,
    }
    check_options(given)
    return _start(given)


def _start(given: Mapping[str, Any], test: str = "") -> Meridian:
    options = server_options(os.getcwd(), given)
    account = given["account"]
    attached = attach(options, private=is_private(given), test=test)
    if attached:
        return _share(attached, options, account)
    cleanup = contextlib.ExitStack()
    address = cleanup.enter_context(serve(options))
    atexit.register(cleanup.close)  # this also keeps the server running if the caller drops the handle
    cleanup.callback(atexit.unregister, cleanup.close)
    meridian = Meridian(address.url, address.folder, account, _cleanup=cleanup, _region=options.first_region())
    cleanup.callback(meridian._faults.clear)
    return meridian


def for_test(test: unittest.TestCase, **options: Any) -> Meridian:
    """Give a unittest test a new account on a shared server, until the test ends. The options are those of `start`."""
    if not hasattr(test, "addCleanup"):
        raise TypeError("the first argument of for_test must be a unittest.TestCase")
    check_options(options)
    if "account" not in options:
        options["account"] = new_account(test.id())
    if is_private(options):
        meridian = _start(options, test.id())
    else:
        needed = server_options(os.getcwd(), options)
        meridian = _share(shared_server(needed, _shared_cleanup, test.id()), needed, options["account"])
    test.addCleanup(meridian.stop)
    return meridian


def _share(address: Address, options: ServerOptions, account: str) -> Meridian:
    """Return a handle to a server that outlives it."""
    meridian = Meridian(address.url, address.folder, account, _region=options.first_region())
    meridian._join()
    return meridian


def shared_server(options: ServerOptions, cleanup: contextlib.ExitStack, test: str = "") -> Address:
    """Return the server for these options. If it has to be started, `cleanup` stops it."""
    if attached := attach(options, test=test):
        return attached
    if options not in _shared:
        _shared[options] = cleanup.enter_context(serve(options))
        cleanup.callback(_shared.pop, options)
    return _shared[options]


def new_account(test: str) -> str:
    """Return another account on each call, so that a rerun does not find the keys of the failed run."""
    count = _accounts_issued[test]
    _accounts_issued[test] += 1
    name = f"{test}\n{count}" if count else test

    # secrets, unlike random, is unaffected by tests that seed the global generator.
    seed = os.environ.get("MERIDIAN_ACCOUNT_SEED") or secrets.token_hex()
    digest = hashlib.sha256(f"{seed}\n{name}".encode()).digest()
    return f"{int.from_bytes(digest[:8], 'big') % 10**12:012}"


def is_private(options: Mapping[str, Any]) -> bool:
    return bool(options.get("private") or options.get("nodes"))


def check_options(options: Mapping[str, Any]) -> None:
    for name, value in options.items():
        if name not in OPTIONS:
            raise TypeError(f"unknown meridian option {name!r}: want one of {', '.join(OPTIONS)}")
        if name in LIST_OPTIONS and not isinstance(value, (list, tuple)):
            raise TypeError(f"meridian option {name} is {value!r}: want a list of strings")
        if name == "account" and not (isinstance(value, str) and re.fullmatch("[0-9]{12}", value)):
            raise TypeError(f"meridian option account is {value!r}: want a string of 12 digits")
        if name == "nodes" and value is not None and not (type(value) is int and value > 0):
            raise TypeError(f"meridian option nodes is {value!r}: want a positive number of nodes per Region, such as 3")


def server_options(directory: str | os.PathLike[str], options: Mapping[str, Any]) -> ServerOptions:
    """Select the options that configure the server. Paths are relative to `directory`."""

    def path(name: str) -> str:
        return os.path.join(directory, options[name]) if options.get(name) else ""

    return ServerOptions(
        regions=tuple(options.get("regions", ())),
        seed_file=path("seed_file"),
        identity_file=path("identity_file"),
        flags=tuple(map(str, options.get("flags", ()))),
        nodes=options.get("nodes"),
    )
