// Publishes a message to RabbitMQ, and exits once the broker has confirmed it.

import { setTimeout as sleep } from 'node:timers/promises'
import amqp from 'amqplib'

const MAX_ATTEMPTS = 7

class UnroutableError extends Error {}

/** @param {Record<string, string>} message */
async function publish(message) {
  const connection = await amqp.connect(process.env.AMQP_URL, { timeout: 15_000 })
  // Without these two listeners, an error would end the process. The awaited call fails too.
  connection.on('error', (error) => console.error(error.message))
  try {
    const channel = await connection.createConfirmChannel()
    channel.on('error', (error) => console.error(error.message))
    // With `mandatory`, RabbitMQ returns a message that no queue takes, and then confirms it.
    let returned = false
    channel.on('return', () => { returned = true })
    const exchange = process.env.NUNCIO_EXCHANGE ?? 'nuncio'
    const options = { persistent: true, contentType: 'application/json', mandatory: true }
    channel.publish(exchange, 'sms-transactional', Buffer.from(JSON.stringify(message)), options)
    await channel.waitForConfirms()
    if (returned) throw new UnroutableError('has nuncio been started with a channel `sms-transactional`?')
  } finally {
    connection.close().catch(() => {}) // it may be closed already
  }
}

const order = process.argv[2]
const message = {
  key: `order/${order}/shipped`,
  to: '+442079460018',
  text: `Your order ${order} is on its way.`,
  occurred_at: new Date().toISOString(), // when the order shipped
}

for (let attempt = 1; ; attempt += 1) {
  try {
    await publish(message)
    break
  } catch (error) {
    if (error instanceof UnroutableError || attempt === MAX_ATTEMPTS) throw error
    // The message may have arrived anyway. Its key makes a retry safe.
    const delay = 2 ** (attempt - 1)
    console.error(`retrying in ${delay} s after ${error}`)
    await sleep(delay * 1000)
  }
}
console.log(`published ${message.key}`)
