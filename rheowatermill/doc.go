// Package rheowatermill implements a Watermill publisher and subscriber on top of any Rheo store. A topic is a
// stream, a consumer group is a group, and a message is an event. Start with [NewPublisher] and [NewSubscriber], or
// use [Forward] to relay events to another broker.
//
// # Delivery
//
//   - Delivery is at-least-once. Rheo renews a message's lease until it is acked or nacked. If the process dies,
//     the message is redelivered to another subscriber.
//   - Subscribers in the same group share its messages, within and across processes. Each subscription delivers one
//     message at a time, so subscribe several times to handle messages concurrently.
//   - By default, messages with the same key stay in order; see [PublisherConfig].KeyMetadata. A
//     nacked message then blocks later messages with its key until it is acked or becomes a dead letter. With
//     [rheo.OrderingPartition], the same applies to a whole partition.
//   - Each nack counts as an attempt. From the fourth nack on, redelivery follows the group's backoff, and after
//     MaxAttempts the message becomes a dead letter; see [rheo.Group.DeadLetters]. [Reject], [RetryAfter] and
//     [SubscriberConfig].OnNack change what a nack does.
//   - Messages remain in the stream after they are acked. A new group reads the topic from the beginning, and
//     [rheo.Group.Replay] redelivers old messages.
//
// # Deduplication
//
// A message's UUID becomes the event's ID. Publishing a UUID that the partition already contains stores nothing, so
// it is safe to retry a failed publish. However, a message is stored as a new event with the same UUID when the
// poison queue or the requeuer republishes it, or when a handler forwards it, along with its context, to a topic
// that it has already passed through.
//
// # Payloads
//
// A JSON payload is stored as JSON so that you can query it. Subscribers receive an equivalent JSON value, but not
// necessarily the same bytes. All other payloads are preserved byte for byte, and [PublisherConfig].ExactPayload
// extends that to JSON.
package rheowatermill
