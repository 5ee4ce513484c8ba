// Prints what became of each message on the channel sms-transactional.

import amqp from 'amqplib'

const connection = await amqp.connect(process.env.AMQP_URL)
connection.on('close', () => { process.exitCode = 1 })
const channel = await connection.createChannel()
// nuncio may not have created the exchange yet, and binding to a missing one fails with 404.
await channel.assertExchange('nuncio.events', 'topic', { durable: true })
await channel.assertQueue('shop.outcomes', { durable: true })
await channel.bindQueue('shop.outcomes', 'nuncio.events', 'sms-transactional.*')
await channel.prefetch(20)
console.log('waiting for outcomes')

await channel.consume('shop.outcomes', (delivery) => {
  if (delivery === null) throw new Error('RabbitMQ cancelled the consumer')
  const event = JSON.parse(delivery.content.toString())
  console.log(event.data.key, event.type) // update your own record here
  channel.ack(delivery)
})
