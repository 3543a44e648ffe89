"""Tracks the faults that one test has set, so that they end with the test."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable
from typing import Any

from ._api import ControlError, request


class UnmatchedRuleError(AssertionError):
    """A rule matched no request, so the test did not exercise the fault that it set."""


class Rule:
    """A fault rule on the server."""

    def __init__(self, url: str, fields: dict[str, Any], optional: bool) -> None:
        self.id = str(fields["id"])
        self.optional = optional
        self._url = url
        self._fields = fields
        self._removed = False
        self._hits_known = True

    @property
    def hits(self) -> int:
        """The number of requests that the rule has affected."""
        self._sync("GET")
        if not self._hits_known:
            raise RuntimeError(
                f"the hits of the removed rule {self.id} are unknown: "
                "the server keeps them only for its last 2,000 rules"
            )
        return int(self._fields.get("hits", 0))

    def remove(self) -> None:
        """Remove the rule. `hits` keeps its final value."""
        self._sync("DELETE")
        self._removed = True

    def __repr__(self) -> str:
        return f"Rule({json.dumps(self._fields)})"

    def _sync(self, method: str) -> None:
        if self._removed:
            return
        if not self._fetch(method, "rules"):  # a heal, a reset or a command has removed it
            self._hits_known = self._fetch("GET", "removed-rules")
            self._removed = True

    def _fetch(self, method: str, collection: str) -> bool:
        """Update the fields, and return whether the collection has the rule."""
        try:
            self._fields = request(self._url, method, f"/v1/{collection}/{self.id}")
        except ControlError as error:
            if error.status != 404:
                raise
            return False
        return True

    def _unmatched(self) -> bool:
        return not self.optional and self.hits == 0


class Faults:
    """The rules of one test, and an undo action for each of its faults."""

    def __init__(self) -> None:
        self.calls_after = 0  # sequence number of the server's last request before the test
        self._rules: list[Rule] = []
        self._undo: dict[str, Callable[[], object]] = {}
        self._undo_network: list[Callable[[], object]] = []

    def __contains__(self, name: str) -> bool:
        return name in self._undo

    def add(self, name: str, undo: Callable[[], object]) -> None:
        """Record how to end a fault. The first action for a name wins: it restores the oldest state."""
        self._undo.setdefault(name, undo)

    def add_network(self, undo: Callable[[], object]) -> None:
        """Record how to end a network fault. These end first, because a node is not ready until it reaches its leader."""
        self._undo_network.append(undo)

    def add_rule(self, rule: Rule) -> None:
        self._rules.append(rule)
        self.add(f"rule {rule.id}", rule.remove)

    def forget(self, name: str) -> None:
        self._undo.pop(name, None)

    def clear(self) -> None:
        """Forget all faults, because their server is stopping."""
        for rule in self._rules:
            rule._removed = True
        self._rules.clear()
        self._undo.clear()
        self._undo_network.clear()

    def undo(self) -> None:
        """End all faults, newest first. A failure does not prevent the remaining actions."""
        with contextlib.ExitStack() as stack:
            for undo in (*self._undo.values(), *self._undo_network):
                stack.callback(undo)
            self._undo.clear()
            self._undo_network.clear()

    def check(self) -> None:
        """Raise UnmatchedRuleError if a required rule has no hits."""
        __tracebackhide__ = True
        if unmatched := [rule for rule in self._rules if rule._unmatched()]:
            raise UnmatchedRuleError(
                f"no request matched {', '.join(map(repr, unmatched))}: "
                "check the operation, Region and account, or pass optional=True"
            )
