"""The methods of `Meridian` that set faults, move the clock, list requests and run commands."""

from __future__ import annotations

import contextlib
import dataclasses
import datetime
import functools
import re
from collections.abc import Mapping, Sequence
from typing import Any, Literal
from urllib.parse import quote, urlencode

from ._api import ControlError, Duration, request
from ._command import FAULT_COMMANDS, CommandLine, words
from ._faults import Faults, Rule

Effect = Literal["error", "throttle", "latency", "lost-response", "stale-read", "outage", "short-page"]
OutageMode = Literal["fail", "refuse", "hang"]


@dataclasses.dataclass(frozen=True)
class Call:
    """One attempt that the server received. An SDK's retries share an `invocation_id`."""

    seq: int
    time: datetime.datetime
    region: str
    account: str
    operation: str
    key_id: str
    status: int  # HTTP status; 0 if no response was sent
    error: str  # such as "NotFoundException"; empty on success
    injected: str  # the effect of the rule that applied, if any
    request_id: str
    invocation_id: str
    latency_ms: float


class Controls:
    """Control API methods. Every fault is recorded in `_faults`, which ends it with the test."""

    url: str
    folder: str
    account: str
    _faults: Faults
    _cleanup: contextlib.ExitStack

    def add_rule(
        self,
        effect: Effect,
        *,
        operation: str | Sequence[str] | None = None,
        region: str | Sequence[str] | None = None,
        account: str | None = None,
        caller: str | None = None,
        key: str | None = None,
        skip: int | None = None,
        count: int | None = None,
        duration: Duration | None = None,
        probability: float | None = None,
        seed: int | None = None,
        error: str | None = None,
        message: str | None = None,
        attempts: Literal["one", "all", "first", "fair"] | None = None,
        latency: Duration | None = None,
        after: str | None = None,
        mode: OutageMode | None = None,
        optional: bool = False,
    ) -> Rule:
        """Add a fault rule for this account, for one caller, or with account="*" for all accounts.

        A `count` of 0 means no limit. The rule expires after `duration`.
        The test fails if the rule matches no request, unless it is optional.
        """
        if not account and not caller:
            account = self.account
        fields = {
            "effect": effect,
            "operation": operation,
            "region": region,
            "account": None if account == "*" else account,
            "caller": caller,
            "key": key,
            "skip": skip,
            "count": count,
            "for": duration,
            "probability": probability,
            "seed": seed,
            "error": error,
            "message": message,
            "attempts": attempts,
            "latency": latency,
            "after": after,
            "mode": mode,
        }
        rule = Rule(self.url, self._request("POST", "/rules", fields), optional)
        self._faults.add_rule(rule)
        return rule

    def stop_region(self, region: str, *, mode: OutageMode = "fail") -> None:
        """Stop a Region for all accounts: it serves no requests and exchanges no replication."""
        route = f"/regions/{quote(region, safe='')}"
        before = self._outage_rules(region)
        self._request("POST", f"{route}/stop", {"mode": mode})
        # Stopping a stopped Region replaces its outage rule. Such an outage is not ours to end.
        if before <= self._outage_rules(region):
            self._faults.add(f"stop {region}", lambda: self._request("POST", f"{route}/start"))

    def start_region(self, region: str) -> None:
        """Start a stopped Region, and wait until it serves requests."""
        self._request("POST", f"/regions/{quote(region, safe='')}/start")
        self._faults.forget(f"stop {region}")

    def partition(self, a: str, b: str, *, one_way: bool = False) -> None:
        """Block replication between two Regions, or only from a to b. Both keep serving requests."""
        if a == b:
            raise ControlError(f"a partition needs two different Regions, got {a} twice", 400)
        # A list would inject several faults, and only one would be undone.
        if any("," in str(end) or str(end).endswith("/majority") for end in (a, b)):
            raise ControlError(f"a partition takes no list, got {a} and {b}: partition each link by itself", 400)
        # An earlier partition remains, unless it has an expiry, which adding it again removes.
        before = {fault["id"] for fault in self._request("GET", "/faults")["faults"] if "until" not in fault}
        added = self._request("POST", "/faults", {"kind": "partition", "a": a, "b": b, "oneWay": one_way})["id"]
        if added not in before:
            self._faults.add_network(functools.partial(self._remove_fault, added))

    def set_lag(
        self,
        profile: str | None = None,
        *,
        latency: Duration | None = None,
        message_class: str | None = None,
        source: str | None = None,
        target: str | None = None,
    ) -> None:
        """Select a lag profile, or add a replication delay to the current one, in Region time."""
        self._set("/lag", {"profile": profile, "latency": latency, "class": message_class, "from": source, "to": target})

    def set_throttle(self, profile: str | None = None, *, rates: Mapping[str, float] | None = None) -> None:
        """Select request quotas by profile, or by requests per second."""
        self._set("/throttle", {"profile": profile, "rates": rates and dict(rates)})

    def set_eventual_consistency(self, window: Duration, *, seed: int | None = None) -> None:
        """Let requests see the earlier state for up to `window` after each change."""
        self._set("/consistency", {"window": window, "seed": seed})

    def heal(self) -> None:
        """End every fault and restore every setting that this test has set, and no others."""
        self._faults.undo()

    def now(self) -> datetime.datetime:
        """Return Region time."""
        return _parse_time(self._request("GET", "/clock")["now"])

    def advance_clock(self, by: Duration) -> datetime.datetime:
        """Advance Region time for all accounts, and return the new time. This cannot be undone."""
        return _parse_time(self._request("POST", "/clock/advance", {"by": by})["now"])

    def wait_converged(self, timeout: Duration = "30s") -> None:
        """Wait until no replication is pending. Raise ControlError after the timeout."""
        self._request("POST", "/converge", {"timeout": timeout})

    def calls(self, operation: str | None = None, region: str | None = None) -> list[Call]:
        """Return this account's requests since the test began, oldest first, one per attempt.

        Raise ControlError if the server's bounded log may have dropped any of them.
        """
        query = {"account": self.account, "operation": operation, "region": region, "after": self._faults.calls_after}
        response = self._request("GET", "/calls?" + urlencode({k: v for k, v in query.items() if v}))
        if dropped := response["dropped"]:
            raise ControlError(f"the list of calls is incomplete: the server's log has dropped up to {dropped}", 200)
        return [_parse_call(call) for call in response["calls"] or ()]

    def run(self, *command: str) -> str:
        """Run a meridian command, such as run("clock", "advance", "30d"), and return its standard output."""
        # The faults that the command sets are found by comparing the state around it.
        cli = CommandLine(self.folder, self.account)
        name, verb, *_ = [*words(command), "", ""]
        if name == "throttle" or (name, verb) == ("lag", "set"):
            self._save(f"/{name}")
        if name == "eventual-consistency":
            self._save("/consistency")
        if name == "rule":
            known = {rule["id"] for rule in self._request("GET", "/rules")["rules"] or ()}
            output = cli.run(command)
            for rule in self._request("GET", "/rules")["rules"] or ():
                if rule["id"] not in known:
                    self._faults.add_rule(Rule(self.url, rule, optional=True))
            return output
        if name not in FAULT_COMMANDS:
            return cli.run(command)
        before = cli.repairs()
        try:
            return cli.run(command)
        finally:  # a command that fails may have done part of its work
            for repair in sorted(cli.repairs() - before):
                undo = functools.partial(cli.repair, repair)
                if repair[0] == "faults":
                    self._faults.add_network(undo)
                else:
                    self._faults.add(" ".join(repair), undo)

    def _join(self) -> None:
        """Prepare to share the server: hide its earlier requests, and end this handle's faults at cleanup."""
        self._cleanup.callback(self.heal)
        self._faults.calls_after = self._request("GET", f"/calls?after={2**64 - 1}")["last"]

    def _request(self, method: str, route: str, body: Mapping[str, object] | None = None) -> Any:
        return request(self.url, method, "/v1" + route, body)

    def _remove_fault(self, fault_id: str) -> None:
        try:
            self._request("DELETE", f"/faults/{quote(fault_id, safe='')}")
        except ControlError as error:
            if error.status != 404:  # already healed
                raise

    def _outage_rules(self, region: str) -> set[str]:
        rules = self._request("GET", "/rules")["rules"] or ()
        return {r["id"] for r in rules if r["effect"] == "outage" and r.get("region") == region and not r.get("account")}

    def _set(self, route: str, value: Mapping[str, object]) -> None:
        self._save(route)
        self._request("PUT", route, value)

    def _save(self, route: str) -> None:
        """Arrange for a setting to get its current value back when the test ends."""
        if route in self._faults:
            return
        before = self._request("GET", route)

        def restore() -> None:
            self._request("DELETE", route)
            if self._request("GET", route) != before:  # it was changed after start-up
                self._request("PUT", route, before)

        self._faults.add(route, restore)


def _parse_time(text: str) -> datetime.datetime:
    # Before Python 3.11, fromisoformat rejects "Z" and requires 3 or 6 fractional digits.
    text = re.sub(r"\.(\d+)", lambda m: "." + m[1][:6].ljust(6, "0"), text)
    return datetime.datetime.fromisoformat(text.replace("Z", "+00:00"))


def _parse_call(call: Mapping[str, Any]) -> Call:
    return Call(
        seq=call["seq"],
        time=_parse_time(call["time"]),
        region=call.get("region", ""),
        account=call.get("account", ""),
        operation=call.get("operation", ""),
        key_id=call.get("keyId", ""),
        status=call.get("status", 0),
        error=call.get("error", ""),
        injected=call.get("injected", ""),
        request_id=call.get("requestId", ""),
        invocation_id=call.get("invocationId", ""),
        latency_ms=call.get("latencyMs", 0.0),
    )
