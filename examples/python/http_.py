"""Posts a notification over HTTP, and returns once nuncio has stored it."""

import json
import os
import sys
import time
from datetime import datetime, timezone
from urllib.error import HTTPError, URLError
from urllib.request import Request, urlopen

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

for attempt in range(5):
    wait = 1
    try:
        with urlopen(request, timeout=15) as response:
            result = json.load(response)
        print(f"{result['key']} is {result['phase']}, duplicate: {result['duplicate']}")
        break
    except HTTPError as error:
        if error.code not in (409, 429, 502, 503, 504):
            sys.exit(f"refused: {error.read().decode()}")
        wait = int(error.headers.get("Retry-After", 1))
    except (URLError, TimeoutError) as error:
        # The request may have arrived. The key makes a retry safe.
        print(f"retrying after {error!r}", file=sys.stderr)
    time.sleep(wait)
else:
    sys.exit("not posted")
