"""What the views with forms share."""

from __future__ import annotations

import base64
import hashlib
import io
import re
import zlib
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any

import wtforms
from flask import flash, redirect, render_template, request, send_file
from werkzeug import Response

from super_node.commands import RefusedError
from super_node.ledger import arguments
from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.operations.effects import Preview
from super_node.raft.settings import ConfigError
from super_node.raft.text.formatting import capitalized
from super_node.runtime.asking import TRY_AGAIN, ClusterError
from super_node.web.pages import HTML, MAX_UPLOAD_BYTES

if TYPE_CHECKING:

    class Form(wtforms.Form):
        """Flask-WTF has no type annotations."""

        def is_submitted(self) -> bool: ...

        def validate_on_submit(self) -> bool: ...

else:
    from flask_wtf import FlaskForm

    Form = FlaskForm

MAX_FILE_BYTES = MAX_UPLOAD_BYTES // 2  # CarriedFile makes it a third larger
ROWS_A_PAGE = 100
SUGGESTED = 500  # names in the list of a text field
_PIECE = 1 << 18  # bytes of a CarriedFile; base64 holds the GIL for a whole call
_LONGEST_MESSAGE = 1800  # bytes; it travels in a cookie
_UNSETTLED = "The cluster did not confirm this. Send the form again in a moment: it applies only once."


class Previewed(Form):
    """A form that moves money. It applies only once its user has seen `previews` for the same values."""

    previews: Sequence[Preview] | None = None
    _terms: Sequence[object] = ()

    def depends_on(self, services: Iterable[ListedFollower]) -> None:
        """Require a new preview if another user changes what these services are paid by."""
        self._terms = [(it.id, it.weight, it.group, it.owner, it.retired) for it in services]

    @property
    def digest(self) -> str:
        """A hash of the visible values and the services' terms. The macro `confirmation` sends it back.

        The reason moves no money, so it may be typed after the preview."""
        fields = [field for field in self if not field.flags.hidden and field.name != "reason"]
        values = [str(field.data or "").split() for field in fields]
        return hashlib.sha256(repr((values, self._terms)).encode()).hexdigest()

    @property
    def is_confirmed(self) -> bool:
        """Whether the user has confirmed the preview, and nothing has changed since."""
        return request.form.get("confirmed") == self.digest

    def validate_for_preview(self) -> bool:
        """Return whether the form was sent with valid values. Only a confirmation requires the reason."""
        if not self.is_submitted():
            return False
        self.validate()
        if not self["reason"].data and "confirmed" not in request.form:
            self["reason"].errors = []
        return not self.errors

    @property
    def is_outdated(self) -> bool:
        """Whether the user has confirmed a preview that no longer holds."""
        return "confirmed" in request.form and not self.is_confirmed


def sentence(error: object) -> str:
    """Return an error as a sentence, without its code."""
    text = re.sub("^(ERR|BUSY|NO[A-Z]{4,}) ", "", str(error))
    first = text.partition(" ")[0]
    if first.isalpha() and first.islower():
        text = capitalized(text)
    return text if text.endswith(("?", "!")) else f"{text.rstrip('.')}."


def refuse(form: wtforms.Form, field: wtforms.Field | None, message: str) -> None:
    """Show a message at a field, or else above the form."""
    if field is None:
        form.form_errors = [*form.form_errors, message]
    else:
        field.errors = [*field.errors, message]


@contextmanager
def refusals(form: wtforms.Form, field: wtforms.Field | None = None) -> Iterator[None]:
    """Show an operation's refusal in the form, and continue after the block."""
    try:
        yield
    except (ClusterError, RefusedError, ConfigError) as error:
        if str(error).startswith(TRY_AGAIN):
            refuse(form, None, _UNSETTLED)
        else:
            refuse(
                form, field, sentence(error.problem if field and isinstance(error, ConfigError) else error)
            )


def one_line(max_bytes: int, *, required: bool = False) -> dict[str, Any]:
    """Return the options of a field whose text the ledger stores as one line."""

    def validate(_form: wtforms.Form, field: wtforms.Field) -> None:
        if len(field.data.encode()) > max_bytes:
            raise wtforms.ValidationError("This text is too long: shorten it.")
        try:
            arguments.line(field.data.encode(), "this text", max_bytes)
        except RefusedError as error:
            raise wtforms.ValidationError(sentence(error)) from None

    return {
        "filters": [lambda text: " ".join((text or "").split())],
        "validators": [*[wtforms.validators.DataRequired()] * required, validate],
        "render_kw": {"maxlength": max_bytes},
    }


def show(template: str, **context: Any) -> Response:
    """Return a page. Its status is 422 if one of its forms was refused."""
    is_refused = any(isinstance(each, wtforms.Form) and each.errors for each in context.values())
    return Response(render_template(template, **context), 422 if is_refused else 200, content_type=HTML)


def done(message: str, url: str) -> Response:
    """Complete a form: go to a page, which shows the message. The same form does not run again."""
    shortened = message.encode()[:_LONGEST_MESSAGE].decode(errors="ignore")
    flash(message if shortened == message else f"{shortened}…")
    return redirect(url, 303)


def download(name: str, content: bytes, kind: str) -> Response:
    """Return a file that the browser saves."""
    name = re.sub(r"[^\w .+-]", "_", name)
    response = send_file(io.BytesIO(), as_attachment=True, download_name=name, conditional=False)
    return Response(
        content, content_type=kind, headers={"Content-Disposition": response.headers["Content-Disposition"]}
    )


class CarriedFile(wtforms.HiddenField):
    """Takes an upload from its preview to its confirmation, which may reach another node."""

    def put(self, name: str, content: bytes) -> None:
        """Carry this file, compressed: each copy of a large page holds the interpreter."""
        content = zlib.compress(content, 1)
        pieces = [content[at : at + _PIECE] for at in range(0, len(content) + 1, _PIECE)]
        self.data = ".".join(base64.urlsafe_b64encode(each).decode() for each in (name.encode(), *pieces))

    def get(self) -> tuple[str, bytes]:
        """Return the file's name and content. Raises RefusedError."""
        with suppress(ValueError, zlib.error):
            name, first, *rest = map(base64.urlsafe_b64decode, (self.data or "").split("."))
            unpacker = zlib.decompressobj()
            content = unpacker.decompress(b"".join([first, *rest]), MAX_FILE_BYTES + 1)
            if unpacker.eof and len(content) <= MAX_FILE_BYTES:
                return name.decode(), content
        raise RefusedError("ERR the file is missing: upload it again")


def uploaded(field: wtforms.Field) -> tuple[str, bytes]:
    """Return the name and content of the file in a FileField. Raises RefusedError."""
    if not getattr(field.data, "filename", None):
        raise RefusedError("ERR choose a file")
    if len(content := field.data.read()) > MAX_FILE_BYTES:
        raise RefusedError(f"ERR the file is larger than {MAX_FILE_BYTES >> 20} MiB: split it")
    return field.data.filename[-200:], content


class Paged[Row]:
    """The rows that a parameter of the query asks for. The macro `pager` links to the others."""

    def __init__(self, rows: Sequence[Row], size: int = ROWS_A_PAGE, parameter: str = "page") -> None:
        self.parameter = parameter
        self.total, self.pages = len(rows), max(1, -(-len(rows) // size))
        self.page = min(max(request.args.get(parameter, 1, int), 1), self.pages)
        self.rows = rows[(self.page - 1) * size : self.page * size]
