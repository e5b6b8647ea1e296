"""Builds xlsx files from pieces of XML, also such files as no library would write."""

from __future__ import annotations

import io
import zipfile
from collections.abc import Mapping

_KIND = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"


def text_cell(text: str) -> str:
    return f'<c t="inlineStr"><is><t>{text}</t></is></c>'


def text_row(*texts: str) -> str:
    return f"<row>{''.join(map(text_cell, texts))}</row>"


def workbook_parts(rows: str, *, before: str = "", after: str = "", strings: str = "") -> dict[str, bytes]:
    """Returns the parts of a workbook with one sheet. Style 1 has the format 0000, and style 2 is a date."""

    def related(**targets: str) -> str:
        each = (f'<Relationship Id="{k}" Type="{_KIND}/{k}" Target="{to}"/>' for k, to in targets.items())
        return f"<Relationships>{''.join(each)}</Relationships>"

    parts = {
        "_rels/.rels": related(officeDocument="xl/workbook.xml"),
        "xl/workbook.xml": f'<workbook xmlns:r="{_KIND}"><sheets><sheet name="a" r:id="worksheet"/></sheets>'
        "</workbook>",
        "xl/_rels/workbook.xml.rels": related(worksheet="a.xml", sharedStrings="/xl/t.xml", styles="s.xml"),
        "xl/a.xml": f"<worksheet>{before}<sheetData>{rows}</sheetData>{after}</worksheet>",
        "xl/t.xml": f"<sst>{strings}</sst>",
        "xl/s.xml": '<styleSheet><numFmts><numFmt numFmtId="164" formatCode="0000"/></numFmts>'
        '<cellXfs><xf/><xf numFmtId="164"/><xf numFmtId="14"/></cellXfs></styleSheet>',
    }
    return {name: xml.encode() for name, xml in parts.items()}


def zipped(parts: Mapping[str, bytes], method: int = zipfile.ZIP_DEFLATED) -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        for name, content in parts.items():
            archive.writestr(zipfile.ZipInfo(name), content, method)
    return file.getvalue()
