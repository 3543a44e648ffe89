"""Compare Meridian's KMS and STS service models with those of the installed botocore.

Run it from the repository's root. It prints the differences, and exits with 1 if there are any.
With --update, it imports botocore's models instead.
"""

import argparse
import difflib
import gzip
import importlib.metadata
import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

KMS = Path("keyengine/kmsapi/model.json")
# No code is generated for STS, so this outline records the model that region/api/sts was last checked against.
STS = Path("region/api/sts/model.txt")
STS_OPERATIONS = {
    "AssumeRole",
    "AssumeRoleWithWebIdentity",
    "GetCallerIdentity",
    "GetFederationToken",
    "GetSessionToken",
}
TRAITS = ("required", "min", "max", "pattern", "enum", "sensitive", "fault")

Model = dict[str, Any]


def read(directory: Path, name: str) -> Model:
    """Read one of botocore's files, which may be compressed."""
    plain = directory / name
    data = plain.read_bytes() if plain.exists() else gzip.decompress((directory / f"{name}.gz").read_bytes())
    model: Model = json.loads(data)
    return model


def outline_shape(model: Model, path: str, name: str) -> Iterator[str]:
    """Yield a line for a shape, and for each shape in it."""
    shape = model["shapes"][name]
    traits = [f"{trait}={json.dumps(shape[trait])}" for trait in TRAITS if shape.get(trait) not in (None, [])]
    yield " ".join([path, shape["type"], *traits])
    parts = shape.get("members") or {part: shape[part] for part in ("member", "key", "value") if part in shape}
    for part, ref in parts.items():
        yield from outline_shape(model, f"{path}.{part}", ref["shape"])


def outline(model: Model, only: set[str] | None = None) -> list[str]:
    """List the operations with their errors and fields. Of those outside only, list just the names."""
    lines = []
    for name, operation in sorted(model["operations"].items()):
        if only and name not in only:
            lines.append(f"{name} is not implemented")
            continue
        lines += [f"{name} error {error['shape']}" for error in operation.get("errors", [])]
        for part in ("input", "output"):
            if part in operation:
                lines += outline_shape(model, f"{name} {part}", operation[part]["shape"])
        if name in model.get("pagination", {}):
            lines.append(f"{name} is paginated")
    return lines


def main() -> None:
    """Compare or import the models."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--update", action="store_true", help="import botocore's models")
    update = parser.parse_args().update
    try:
        botocore = importlib.metadata.distribution("botocore")
    except importlib.metadata.PackageNotFoundError:
        sys.exit("botocore is not installed: run `pip install botocore`")
    source = f"botocore {botocore.version}"
    data = Path(str(botocore.locate_file("botocore/data")))
    kms = read(data / "kms/2014-11-01", "service-2.json") | read(data / "kms/2014-11-01", "paginators-1.json")
    sts = outline(read(data / "sts/2011-06-15", "service-2.json"), STS_OPERATIONS)
    if update:
        STS.write_text("\n".join(sts) + "\n")
        with tempfile.TemporaryDirectory() as directory:
            file = Path(directory, "kms.json")
            file.write_text(json.dumps(kms))
            subprocess.run(["go", "run", "./scripts/kmsgen", "-dir", KMS.parent, "-import", file], check=True)
    differences = [
        *difflib.unified_diff(outline(json.loads(KMS.read_text())), outline(kms), str(KMS), source, n=0, lineterm=""),
        *difflib.unified_diff(STS.read_text().splitlines(), sts, str(STS), source, n=0, lineterm=""),
    ]
    if differences:
        print("\n".join(differences))
        sys.exit(
            f"The models differ from those of {source}. If that is the latest version, "
            "run `python3 scripts/models.py --update` and implement the changes."
        )
    print(f"The KMS and STS models match {source}.")


if __name__ == "__main__":
    main()
