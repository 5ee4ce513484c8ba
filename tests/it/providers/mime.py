"""Parses a MIME message from standard input with Python's own parser, and prints its structure as JSON."""

import email
import email.policy
import json
import sys


def describe(part):
    assert not part.defects, part.defects
    for name, value in part.items():
        assert not value.defects or name == "Content-Disposition" and "form-data" in value, value.defects
    if part.is_multipart():
        return {part.get_content_subtype(): [describe(inner) for inner in part.iter_parts()]}
    fields = {
        "type": part.get_content_type(),
        "method": part.get_param("method"),
        "disposition": part.get_content_disposition(),
        "field": part.get_param("name", header="Content-Disposition"),
        "filename": part.get_filename(),
        "id": part["Content-ID"],
        "bytes": part.get_payload(decode=True).hex() if part.get_filename() else None,
    }
    return {name: value for name, value in fields.items() if value}


print(json.dumps(describe(email.message_from_bytes(sys.stdin.buffer.read(), policy=email.policy.default))))
