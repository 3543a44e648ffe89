// Disables logins: sources of credentials that may reach an AWS account.
//
// Nothing else changes, so a request either keeps its caller and endpoint, or fails. A test compares this file with
// cluster/internal/awsenv.
"use strict";

const { devNull } = require("node:os");

// Both AWS and Meridian reject this key. A development key would run a test of an identity file's user, whose key can
// look like one of AWS, as the root user.
const rejectedKey = "hidden-by-meridian";

// The AWS CLI caches the session of a role under a hash of its parameters, and then needs no login. Each role
// therefore gets a duration or a session name that the user's sessions do not have.
const uncachedDuration = "\nduration_seconds = 3599\n";

const keyOfAWS = /A[KS]IA[A-Z0-9]{16}/;
const loginLine = new RegExp(
  String.raw`^\s*(aws_access_key_id\W+${keyOfAWS.source}` +
    String.raw`|sso_|login_session|credential_process|credential_source\W+Ec[2s]|web_identity_)`,
  "im",
);
const credentialLine = /^[ \t]*(aws_|sso_|login_session|credential_|web_identity_|role_arn|source_profile).*/gim;
const roleLine = /^[ \t]*role_arn\b/im;
const durationLine = /^[ \t]*duration_seconds\b.*/gim;
const sectionStart = /^(?=[ \t]*\[)/m;

/**
 * Returns the value of a variable with which it selects no login.
 * @type {(name: string, value: string | undefined) => string | undefined}
 */
function disableLogin(name, value) {
  if (name.startsWith("AWS_ACCESS_KEY") && keyOfAWS.test(value ?? "")) return rejectedKey;
  if (name === "AWS_ACCESS_KEY_ID") return value ?? ""; // clients ignore that, but dotenv does not fill it with a login
  if (/^AWS_(CONTAINER_|BEARER_TOKEN_|CREDENTIAL_FILE$)/.test(name)) return undefined;
  if (name === "AWS_WEB_IDENTITY_TOKEN_FILE" && value) return devNull; // without it, clients would go on to a profile
  if (name === "AWS_ROLE_SESSION_NAME") return rejectedKey; // only web identities use it; see uncachedDuration
  if (name === "BOTO_CONFIG") return devNull;
  if (name === "AWS_EC2_METADATA_DISABLED") return "true";
  return value;
}

/**
 * Returns a file of profiles in which each profile with a login has a rejected key instead.
 * @param {string} text
 */
function disableProfileLogins(text) {
  return text.split(sectionStart).map(disableSection).join("");
}

/** @param {string} section */
function disableSection(section) {
  const key = `\naws_access_key_id = ${rejectedKey}\naws_secret_access_key = test\n`;
  if (loginLine.test(section)) return section.replace(credentialLine, "") + key;
  if (roleLine.test(section)) return section.replace(durationLine, "") + uncachedDuration; // its source may be a login
  return section;
}

module.exports = { disableLogin, disableProfileLogins };
