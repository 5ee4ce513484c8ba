"""Posts a notification over HTTP, and returns once nuncio has stored it."""

import json
import os
import sys
import time
from datetime import datetime, timezone
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.request import Request, urlopen

MAX_ATTEMPTS = 7

order = sys.argv[1]
notification = {
    "channel": "sms-transactional",
    "to": "+442079460018",
    "text": f"Your order {order} is on its way.",
    "occurred_at": datetime.now(timezone.utc).isoformat(),  # the event's time, the same in every retry
}
request = Request(
    os.environ["NUNCIO_URL"] + "/v1/notifications",
    data=json.dumps(notification).encode(),
    headers={
        "Content-Type": "application/json",
        "Idempotency-Key": f"order/{order}/shipped",
        "Authorization": f"Bearer {os.environ.get('NUNCIO_TOKEN', '')}",
    },
)

for attempt in range(1, MAX_ATTEMPTS + 1):
    wait = 2 ** (attempt - 1)
    try:
        with urlopen(request, timeout=15) as response:
            result = json.load(response)
        print(f"{result['key']} is {result['phase']}, duplicate: {result['duplicate']}")
        break
    except HTTPError as error:
        if error.code not in (409, 429, 502, 503, 504):
            sys.exit(f"refused: {error.read().decode()}")
        wait = max(wait, int(error.headers.get("Retry-After", 0)))
    except (OSError, HTTPException) as error:
        # The request may have arrived. The key makes a retry safe.
        print(f"retrying after {error!r}", file=sys.stderr)
    if attempt == MAX_ATTEMPTS:
        sys.exit("not posted")
    time.sleep(wait)
