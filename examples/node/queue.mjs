// Publishes a notification to RabbitMQ, and exits once the broker has confirmed it.

import amqp from 'amqplib'

const order = process.argv[2]
const notification = {
  key: `order/${order}/shipped`,
  to: '+442079460018',
  text: `Your order ${order} is on its way.`,
  // Tells nuncio the message's age, however long it waits in the queue.
  occurred_at: new Date().toISOString(),
}

async function publish() {
  const connection = await amqp.connect(process.env.AMQP_URL)
  try {
    // Without confirms, the broker does not report whether it has the message.
    const channel = await connection.createConfirmChannel()
    let returned = false
    channel.on('return', () => { returned = true })
    const options = { persistent: true, contentType: 'application/json', mandatory: true }
    const exchange = process.env.NUNCIO_EXCHANGE ?? 'nuncio'
    channel.publish(exchange, 'sms-transactional', Buffer.from(JSON.stringify(notification)), options)
    await channel.waitForConfirms()
    // The broker also confirms unroutable messages; `mandatory` makes it return them first.
    return !returned
  } finally {
    await connection.close().catch(() => {})
  }
}

for (let attempt = 1; ; attempt += 1) {
  try {
    if (!await publish()) {
      console.error('unroutable: has nuncio been started with a channel `sms-transactional`?')
      process.exitCode = 1
    } else {
      console.log(`published ${notification.key}`)
    }
    break
  } catch (error) {
    // The message may have arrived anyway. The key makes a retry safe.
    if (attempt === 5) throw error
    console.error('retrying after', error.message)
  }
}
