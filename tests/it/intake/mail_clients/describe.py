"""Prints as JSON what a reader would see of each email in Mailpit, according to Python's own parser.

The arguments are Mailpit's HTTP address and the ids of the emails.
"""

import email.policy
import hashlib
import http.client
import json
import re
import sys
from email.message import EmailMessage, MIMEPart

BODY_TYPES = ["text/plain", "text/html", "text/calendar"]


def fetch(address: str, email_id: str) -> EmailMessage:
    connection = http.client.HTTPConnection(address)
    connection.request("GET", f"/api/v1/message/{email_id}/raw")
    return email.message_from_bytes(connection.getresponse().read(), EmailMessage, policy=email.policy.default)


def describe(message: EmailMessage) -> dict[str, object]:
    texts, files = [], []
    for part in message.walk():
        assert not part.defects, part.defects
        if part.is_multipart():
            continue
        if part.get_content_type() in BODY_TYPES and not part.is_attachment():
            texts.append({"type": part.get_content_type(), "method": part.get_param("method"), "text": text(part)})
        else:
            files.append(describe_file(part))
    headers = {name: mailboxes(message, name) for name in ["from", "to", "cc", "bcc", "reply-to"]}
    tags = message.get_all("x-mailgun-tag", [])
    return {"subject": message["subject"], "tags": tags, "texts": texts, "files": files, **headers}


def mailboxes(message: EmailMessage, header: str) -> list[list[str]]:
    return [[one.display_name, one.addr_spec] for value in message.get_all(header, []) for one in value.addresses]


def text(part: MIMEPart) -> str:
    """Line ends depend on the transfer encoding, which is the sender's choice. The mail gem doubles the CR."""
    return re.sub(r"\r+\n", "\n", str(part.get_content()))


def describe_file(part: MIMEPart) -> dict[str, object]:
    content = part.get_payload(decode=True)
    assert isinstance(content, bytes)
    return {
        "name": part.get_filename(),
        "type": part.get_content_type(),
        # The mail gem gives every attachment a random id, to which nothing refers.
        "id": None if part.is_attachment() else part["content-id"],
        "is_attachment": part.is_attachment(),
        "sha256": hashlib.sha256(content).hexdigest(),
    }


print(json.dumps([describe(fetch(sys.argv[1], email_id)) for email_id in sys.argv[2:]]))
