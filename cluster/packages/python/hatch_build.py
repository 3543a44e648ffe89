"""Builds the meridian binary and adds it to the wheel. GOOS and GOARCH select the platform."""

from __future__ import annotations

import subprocess
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.config import BuilderConfig
from hatchling.builders.hooks.plugin.interface import BuildHookInterface

# The binary is statically linked, so one wheel serves both glibc and musl.
PLATFORM_TAGS = {
    "linux-amd64": "manylinux2014_x86_64.musllinux_1_1_x86_64",
    "linux-arm64": "manylinux2014_aarch64.musllinux_1_1_aarch64",
    "darwin-amd64": "macosx_12_0_x86_64",
    "darwin-arm64": "macosx_12_0_arm64",
}


class BinaryHook(BuildHookInterface[BuilderConfig]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._output = tempfile.TemporaryDirectory()
        output = Path(self._output.name)
        script = Path(self.root).parents[2] / "scripts" / "dist.sh"
        system = subprocess.run(["sh", script, output], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
        if system not in PLATFORM_TAGS:
            raise RuntimeError(f"there is no wheel for {system}: want one of {', '.join(PLATFORM_TAGS)}")

        build_data["pure_python"] = False
        build_data["tag"] = f"py3-none-{PLATFORM_TAGS[system]}"
        build_data["shared_scripts"] = {str(output / "meridian"): "meridian"}
        licenses = f"meridian_kms-{self.metadata.version}.dist-info/licenses"
        for name in ("LICENSE", "THIRD_PARTY_NOTICES"):
            build_data["force_include"][str(output / name)] = f"{licenses}/{name}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._output.cleanup()
