// Ships an order and notifies the customer, in one transaction: both happen, or neither.

import pg from 'pg'

const order = process.argv[2]
const notification = { to: '+442079460018', text: `Your order ${order} is on its way.` }

const client = new pg.Client({ connectionString: process.env.DATABASE_URL })
await client.connect()
try {
  await client.query('create table if not exists orders (id int primary key, state text)')
  await client.query('begin')
  await client.query(
    "insert into orders values ($1, 'shipped') on conflict (id) do update set state = 'shipped'",
    [order],
  )
  await client.query(
    "select nuncio.send('sms-transactional', $1, $2)",
    [`order/${order}/shipped`, JSON.stringify(notification)],
  )
  await client.query('commit')
  console.log(`order ${order} is shipped`)
} finally {
  // Closing the connection rolls back an uncommitted transaction.
  await client.end()
}
