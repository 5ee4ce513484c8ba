"""Ships an order and notifies the customer, in one transaction: both happen, or neither."""

import json
import os
import sys

import psycopg

order = sys.argv[1]
notification = {"to": "+442079460018", "text": f"Your order {order} is on its way."}

with psycopg.connect(os.environ["DATABASE_URL"]) as connection:
    connection.execute("create table if not exists orders (id int primary key, state text)")
    # Committed at the end of this block, or rolled back by an exception in it.
    with connection.transaction():
        connection.execute(
            "insert into orders values (%s, 'shipped') on conflict (id) do update set state = 'shipped'",
            [order],
        )
        connection.execute(
            "select nuncio.send('sms-transactional', %s, %s)",
            [f"order/{order}/shipped", json.dumps(notification)],
        )
print(f"order {order} is shipped")
