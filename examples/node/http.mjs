// Posts a notification over HTTP, and exits once nuncio has stored it.

const MAX_ATTEMPTS = 7

const order = process.argv[2]
const notification = {
  channel: 'sms-transactional',
  to: '+442079460018',
  text: `Your order ${order} is on its way.`,
  occurred_at: new Date().toISOString(), // the event's time, the same in every retry
}

for (let attempt = 1; ; attempt += 1) {
  let wait = 2 ** (attempt - 1)
  try {
    const response = await fetch(`${process.env.NUNCIO_URL}/v1/notifications`, {
      method: 'POST',
      headers: {
        'Content-Type': 'application/json',
        'Idempotency-Key': `order/${order}/shipped`,
        Authorization: `Bearer ${process.env.NUNCIO_TOKEN ?? ''}`,
      },
      body: JSON.stringify(notification),
      signal: AbortSignal.timeout(15_000),
    })
    const result = await response.json()
    if (response.ok) {
      console.log(`${result.key} is ${result.phase}, duplicate: ${result.duplicate}`)
      break
    }
    if (![409, 429, 502, 503, 504].includes(response.status)) {
      console.error('refused:', result)
      process.exitCode = 1
      break
    }
    wait = Math.max(wait, Number(response.headers.get('Retry-After') ?? 0))
  } catch (error) {
    // The request may have arrived. The key makes a retry safe.
    if (attempt === MAX_ATTEMPTS) throw error
    console.error('retrying after', error.message)
  }
  if (attempt === MAX_ATTEMPTS) throw new Error('not posted')
  await new Promise((done) => { setTimeout(done, wait * 1000) })
}
