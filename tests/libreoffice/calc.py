"""Lets LibreOffice Calc save sheets, as it does for a user with an English or a German locale.

    .venv/bin/python -m tests.libreoffice.calc      saves fleet.fods again as the files in saved/

The cells of fleet.fods have types and local formats, so the locale decides on their text.
"""

from __future__ import annotations

import subprocess
import tempfile
from pathlib import Path

SOURCE = Path(__file__).with_name("fleet.fods")
SAVED = Path(__file__).with_name("saved")
LOCALES = {"en": "en-US", "de": "de-DE"}

# A CSV filter's options are the separator and the quote as code points, and the character set.
XLSX = "xlsx:Calc MS Excel 2007 XML"
COMMAS_UTF_8 = "csv:Text - txt - csv (StarCalc):44,34,76"
SEMICOLONS_WINDOWS_1252 = "csv:Text - txt - csv (StarCalc):59,34,1"
TABS_UTF_16 = "csv:Text - txt - csv (StarCalc):9,34,65535"
FILES = {
    "en.xlsx": ("en", XLSX),
    "en.csv": ("en", COMMAS_UTF_8),
    "de.xlsx": ("de", XLSX),
    "de.csv": ("de", SEMICOLONS_WINDOWS_1252),
    "de-commas.csv": ("de", COMMAS_UTF_8),
    "de-utf-16.csv": ("de", TABS_UTF_16),
}

_SETTINGS = """<?xml version="1.0" encoding="UTF-8"?>
<oor:items xmlns:oor="http://openoffice.org/2001/registry">
<item oor:path="/org.openoffice.Setup/L10N">
<prop oor:name="ooSetupSystemLocale" oor:op="fuse"><value>{}</value></prop>
</item>
</oor:items>
"""


def save_as(source: Path, language: str, file_filter: str, profiles: Path) -> bytes:
    """Open a file, and return it as Calc saves it. profiles: a directory for each language's settings."""
    profile = profiles / language
    if not profile.exists():
        (profile / "user").mkdir(parents=True)
        (profile / "user/registrymodifications.xcu").write_text(_SETTINGS.format(LOCALES[language]))

    with tempfile.TemporaryDirectory() as directory:
        options = ["--headless", "--convert-to", file_filter, "--outdir", directory]
        command = ["soffice", f"-env:UserInstallation={profile.as_uri()}", *options, str(source)]
        subprocess.run(command, check=True, capture_output=True, timeout=300)
        (saved,) = Path(directory).iterdir()
        return saved.read_bytes()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as profiles:
        for name, (language, file_filter) in FILES.items():
            (SAVED / name).write_bytes(save_as(SOURCE, language, file_filter, Path(profiles)))
