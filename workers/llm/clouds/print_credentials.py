"""A token command that prints a cloud's credentials, as that cloud's own library finds them.

It is a process of its own because the libraries read only the process's environment, while Claude Code's
settings may name another profile; and because some of their steps have no time limit.
"""

import json
import os
import subprocess
import sys
from collections.abc import Callable, Mapping

lazy from azure.identity import DefaultAzureCredential
lazy from google.auth.transport.requests import Request

type Found = Mapping[str, str | None]
"""The fields of `AccessGrant`."""


def _aws(export_command: str = "") -> Found:
    if export_command:
        ended = subprocess.run(export_command, shell=True, stdout=subprocess.PIPE, check=False)
        try:
            printed = json.loads(ended.stdout if ended.returncode == 0 else b"")
            keys = printed.get("Credentials", printed)
            values = keys["AccessKeyId"], keys["SecretAccessKey"], keys.get("SessionToken")
        except ValueError, KeyError, AttributeError:
            sys.exit(f"awsCredentialExport has printed no credentials (status {ended.returncode})")
        return dict(zip(("access_key", "secret_key", "token"), values, strict=True))
    import botocore.session

    # As in Claude Code, AWS_PROFILE overrides keys in the environment, which may be another account's.
    os.environ.pop("AWS_DEFAULT_PROFILE", None)  # only botocore knows it
    credentials = botocore.session.Session(profile=os.environ.get("AWS_PROFILE") or None).get_credentials()
    if credentials is None:
        sys.exit("no AWS credentials were found")
    frozen = credentials.get_frozen_credentials()
    return {"access_key": frozen.access_key, "secret_key": frozen.secret_key, "token": frozen.token}


def _google() -> Found:
    import google.auth

    credentials, project = google.auth.default(scopes=["https://www.googleapis.com/auth/cloud-platform"])
    credentials.refresh(Request())  # type: ignore[no-untyped-call]
    return {"token": credentials.token, "project": project, "quota_project": credentials.quota_project_id}


def _azure() -> Found:
    granted = DefaultAzureCredential().get_token("https://cognitiveservices.azure.com/.default")
    return {"token": granted.token}


_FINDERS: Mapping[str, Callable[..., Found]] = {"aws": _aws, "google": _google, "azure": _azure}


def main() -> None:
    """Print the credentials of the cloud that the first argument names, as JSON without spaces."""
    try:
        credentials = _FINDERS[sys.argv[1]](*sys.argv[2:])
    except Exception as error:  # noqa: BLE001 - the libraries share no base class, and the text is the cause
        sys.exit(f"{type(error).__name__}: {error}"[:250])
    sys.stdout.write(json.dumps({k: v for k, v in credentials.items() if v}, separators=(",", ":")))


if __name__ == "__main__":
    main()
