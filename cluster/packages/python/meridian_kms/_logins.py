"""Disables logins: sources of credentials that may reach an AWS account.

Nothing else changes, so a request either keeps its caller and endpoint, or fails. A test compares this file with
cluster/internal/awsenv.
"""

from __future__ import annotations

import os
import re

# Both AWS and Meridian reject this key. A development key would run a test of an identity file's user, whose key can
# look like one of AWS, as the root user.
_REJECTED_KEY = "hidden-by-meridian"

# The AWS CLI caches the session of a role under a hash of its parameters, and then needs no login. Each role
# therefore gets a duration or a session name that the user's sessions do not have.
_UNCACHED_DURATION = "\nduration_seconds = 3599\n"

KEY_OF_AWS = re.compile("A[KS]IA[A-Z0-9]{16}")
_LOGIN_LINE = re.compile(
    rf"(?im)^\s*(aws_access_key_id\W+{KEY_OF_AWS.pattern}"
    r"|sso_|login_session|credential_process|credential_source\W+Ec[2s]|web_identity_)"
)
_CREDENTIAL_LINE = re.compile(
    r"(?im)^[ \t]*(aws_|sso_|login_session|credential_|web_identity_|role_arn|source_profile).*"
)
_ROLE_LINE = re.compile(r"(?im)^[ \t]*role_arn\b")
_DURATION_LINE = re.compile(r"(?im)^[ \t]*duration_seconds\b.*")
_SECTION_START = re.compile(r"(?m)^(?=[ \t]*\[)")


def disable_login(name: str, value: str | None) -> str | None:
    """Return the value of a variable with which it selects no login. None stands for a variable that is not set."""
    if name.startswith("AWS_ACCESS_KEY") and KEY_OF_AWS.search(value or ""):
        return _REJECTED_KEY
    if name == "AWS_ACCESS_KEY_ID":
        return value or ""  # clients ignore an empty variable, but dotenv does not fill it with a login
    if name.startswith(("AWS_CONTAINER_", "AWS_BEARER_TOKEN_")) or name == "AWS_CREDENTIAL_FILE":
        return None
    if name == "AWS_WEB_IDENTITY_TOKEN_FILE" and value:
        return os.devnull  # without the variable, clients would go on to a profile
    if name == "AWS_ROLE_SESSION_NAME":
        return _REJECTED_KEY  # only web identities use it; see _UNCACHED_DURATION
    return {"BOTO_CONFIG": os.devnull, "AWS_EC2_METADATA_DISABLED": "true"}.get(name, value)


def disable_profile_logins(text: str) -> str:
    """Return a file of profiles in which each profile with a login has a rejected key instead."""
    return "".join(map(_disable_section, _SECTION_START.split(text)))


def _disable_section(section: str) -> str:
    if _LOGIN_LINE.search(section):
        key = f"\naws_access_key_id = {_REJECTED_KEY}\naws_secret_access_key = test\n"
        return _CREDENTIAL_LINE.sub("", section) + key
    if _ROLE_LINE.search(section):  # its source may be a login
        return _DURATION_LINE.sub("", section) + _UNCACHED_DURATION
    return section
