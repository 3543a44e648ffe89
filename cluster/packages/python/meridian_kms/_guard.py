"""Refuses this process's signed requests to AWS while a handle is open, in the HTTP clients of `install`.

The hooks lie below those of mocks such as moto and VCR, so only a request that would reach a socket is refused.
"""

from __future__ import annotations

import _socket
import contextvars
import functools
import importlib
import inspect
import re
import sys
from collections.abc import Callable, Iterable
from typing import Any
from urllib.parse import urlsplit

_AWS_HOST = re.compile(r"\.(amazonaws\.(com|com\.cn|eu)|amazonwebservices\.(com\.cn|eu)|aws)$")
# EC2 instances and load balancers run the user's own servers, such as a Meridian or another emulator.
_USERS_HOST = re.compile(r"\.(compute|compute-1|elb|elb\.[a-z]+(-[a-z]+)+-\d+)\.amazonaws\.")
_S3_HOST = re.compile(r"(^|\.)s3(express)?[.-]")
_PRESIGNED = re.compile(r"[?&](X-Amz-)?Signature=")
_REQUEST_LINE = re.compile(rb"([A-Z]+) (\S+) HTTP/1\.[01]\r\n")
_HTTPCORE_CONNECTIONS = {  # by module
    "connection": "HTTPConnection",
    "http_proxy": "TunnelHTTPConnection",
    "socks_proxy": "Socks5Connection",
}

# The host of each open handle's server. The guard is off while there is none.
servers: list[str] = []

# The error for the request that botocore is sending in this thread, if that must not reach a socket.
_pending: contextvars.ContextVar[AwsRequestError | None] = contextvars.ContextVar("pending", default=None)


class AwsRequestError(RuntimeError):
    """A client tried to send a signed request to AWS while a handle was open."""


def _refusal(method: str, url: str, headers: Iterable[tuple[Any, Any]]) -> AwsRequestError | None:
    """Return the error for a request that must not be sent. If the URL is only a path, a header has the host."""
    if not servers:
        return None
    fields = {_text(name).lower(): _text(value) for name, value in headers}
    address = urlsplit("//" + fields.get("host", "") if url.startswith("/") else url)
    host = (address.hostname or "").rstrip(".")

    is_aws = _AWS_HOST.search(host) and not _USERS_HOST.search(host) and host not in servers
    is_s3 = _S3_HOST.search(host)
    is_download = is_s3 and method in ("GET", "HEAD")  # the query APIs of other services can write by GET
    is_presigned_write = not is_download and _PRESIGNED.search(url)
    # A presigned POST has its signature in the body, so any form for S3 counts as one.
    is_presigned_post = is_s3 and fields.get("content-type", "").startswith("multipart/form-data")
    is_signed = fields.get("authorization", "").startswith("AWS") or is_presigned_write or is_presigned_post
    if not (is_aws and is_signed):
        return None
    return AwsRequestError(
        f"Meridian refused a signed request to {host}, because a test must not reach your AWS account: "
        "create the client with config(), or after set_env(). To allow AWS, set MERIDIAN_KEEP_CREDENTIALS=1"
    )


def _text(value: object) -> str:
    return value.decode("latin-1") if isinstance(value, bytes) else str(value)


def _audit(event: str, args: tuple[Any, ...]) -> None:
    error = None
    if event in ("socket.getaddrinfo", "socket.connect"):
        error = _pending.get()
    elif event == "http.client.send" and servers:  # covers other signers, such as an auth plugin of requests
        connection, data = args
        line = _REQUEST_LINE.match(data) if isinstance(data, bytes) else None
        if line and isinstance(connection.sock, _socket.socket):  # some mocks replace the socket
            fields = data[line.end() :].partition(b"\r\n\r\n")[0].split(b"\r\n")
            error = _refusal(_text(line[1]), _text(line[2]), (field.partition(b": ")[::2] for field in fields))
    if error:
        raise error


def _botocore_send(send: Callable[..., Any], session: Any, request: Any) -> Any:
    """Make the request fail when it needs a connection, which one that VCR replays does not."""
    error = _refusal(request.method, request.url, request.headers.items())
    if error:
        session.close()  # drops the idle connections
    token = _pending.set(error)
    try:
        return send(session, request)
    finally:
        _pending.reset(token)


def _botocore_error(init: Callable[..., Any], /, *args: Any, **kwargs: Any) -> None:
    """Keep botocore and aiobotocore from wrapping a refusal in an HTTPClientError, which they would retry."""
    if isinstance(kwargs.get("error"), AwsRequestError):
        raise kwargs["error"]
    init(*args, **kwargs)


def _aiohttp_connect(connect: Callable[..., Any], connector: Any, req: Any, *args: Any, **kwargs: Any) -> Any:
    if error := _refusal(req.method, str(req.url), req.headers.items()):
        raise error
    return connect(connector, req, *args, **kwargs)


def _httpcore_send(send: Callable[..., Any], connection: Any, request: Any) -> Any:
    if error := _refusal(_text(request.method), _text(request.url.target), request.headers):
        raise error
    return send(connection, request)


def _find(module: str, name: str) -> Any:
    """Return a member of a module, or None."""
    try:
        return getattr(importlib.import_module(module), name)
    except Exception:  # an old library can fail in any way, and the tests may never import it
        return None


def _wrap(module: str, owner: str, method: str, hook: Callable[..., Any]) -> None:
    """Route the calls of a method, if it exists, through a hook whose first argument is the original."""
    cls = _find(module, owner)
    original = cls and getattr(cls, method, None)
    if original is None:
        return

    def call(*args: Any, **kwargs: Any) -> Any:
        return hook(original, *args, **kwargs)

    async def call_async(*args: Any, **kwargs: Any) -> Any:
        return await hook(original, *args, **kwargs)

    # Mocks inspect the method: unittest.mock for a coroutine, and RESPX with getfullargspec, which ignores __wrapped__.
    wrapper: Any = call_async if inspect.iscoroutinefunction(original) else call
    wrapper.__signature__ = inspect.signature(original)
    setattr(cls, method, functools.wraps(original)(wrapper))


@functools.cache
def install() -> None:
    """Hook the HTTP clients that are installed, once. Classes are changed, so existing clients are covered too."""
    sys.addaudithook(_audit)
    _wrap("botocore.httpsession", "URLLib3Session", "send", _botocore_send)
    _wrap("botocore.exceptions", "HTTPClientError", "__init__", _botocore_error)
    _wrap("aiohttp", "BaseConnector", "connect", _aiohttp_connect)
    for package in ("httpcore", "httpcore2"):  # the transports of httpx and httpx2, which aiobotocore can use too
        if _find(package, "Request") is None:  # before 0.14, the methods have other parameters
            continue
        for module, owner in _HTTPCORE_CONNECTIONS.items():
            _wrap(f"{package}._sync.{module}", owner, "handle_request", _httpcore_send)
            _wrap(f"{package}._async.{module}", f"Async{owner}", "handle_async_request", _httpcore_send)
