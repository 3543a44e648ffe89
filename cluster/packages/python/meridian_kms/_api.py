"""HTTP client for the control API."""

from __future__ import annotations

import contextlib
import datetime
import json
import os
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping
from typing import Any, Union

Duration = Union[str, datetime.timedelta]

# An empty ProxyHandler keeps HTTP_PROXY from diverting requests to a local server.
_OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))

# Access codes of the servers that this process started, by URL.
access_codes: dict[str, str] = {}


class ControlError(Exception):
    """A control API request failed. `status` is the HTTP status, or 0 if there was no response."""

    def __init__(self, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.status = status
        self._advice: list[str] = []


def without_advice(error: Exception) -> str:
    """Return the message without the commands that the server recommends, for a reader who no longer has the cluster."""
    message = str(error)
    if isinstance(error, ControlError):
        for part in error._advice:
            message = message.replace(part, "", 1)
    return message


def request(url: str, method: str, route: str, body: Mapping[str, object] | None = None) -> Any:
    """Send a request to a route below /_meridian, omitting the body's None fields."""
    headers = {"Content-Type": "application/json"}
    if code := access_codes.get(url) or os.environ.get("MERIDIAN_ACCESS_CODE"):
        headers["Authorization"] = f"Bearer {code}"
    data = None
    if body is not None:
        data = json.dumps({k: v for k, v in body.items() if v is not None}, default=_encode).encode()
    return _send(method, f"{url}/_meridian{route}", data, headers)


def ask_search(needs: Mapping[str, object]) -> bool | None:
    """Ask `meridian explore` or `chaos` whether its server has what a test needs. Return None if neither runs."""
    url = os.environ.get("MERIDIAN_ATTACH_URL")
    if not url:
        return None
    return bool(_send("POST", url, json.dumps(needs).encode(), {"Content-Type": "application/json"})["attach"])


@contextlib.contextmanager
def mark_setup(account: str) -> Iterator[None]:
    """Tell `meridian explore`, if it runs this process, that the account's requests come from set-up code."""
    explore = os.environ.get("MERIDIAN_EXPLORE_URL")
    if not explore:
        yield
        return
    _send("POST", f"{explore}/setup/begin?account={account}", None, {})
    try:
        yield
    finally:
        _send("POST", f"{explore}/setup/end?account={account}", None, {})


def _send(method: str, target: str, data: bytes | None, headers: dict[str, str]) -> Any:
    try:
        with _OPENER.open(urllib.request.Request(target, data, headers, method=method)) as response:
            text = response.read()
            if target.endswith("/converge"):  # its notes name what the wait did not cover
                for note in response.headers.get_all("Meridian-Note", []):
                    print(f"meridian: {note}", file=sys.stderr)
        return json.loads(text) if text else None
    except urllib.error.HTTPError as error:
        with error:
            raise _control_error(f"{method} {target}", error) from None
    except (OSError, ValueError) as error:
        raise ControlError(f"{method} {target}: no response from a Meridian server: {error}") from None


def _encode(value: object) -> str:
    if isinstance(value, datetime.timedelta):
        return f"{value.total_seconds():f}s"
    raise TypeError(f"cannot send {value!r} to the control API")


def _control_error(name: str, response: urllib.error.HTTPError) -> ControlError:
    text = response.read().decode(errors="replace")
    try:
        body = json.loads(text)
        error = ControlError(f"{name}: {body['error']}", response.code)
    except (ValueError, KeyError, TypeError):
        return ControlError(f"{name}: HTTP {response.code}: {text.strip()}", response.code)
    error._advice = body.get("advice", [])
    return error
