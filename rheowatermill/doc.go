// Package rheowatermill lets Watermill publish and subscribe on any store of Rheo. A topic is a stream, a consumer group is a group, and
// a message is an event.
//
//   - Delivery is at least once. Rheo keeps the lease of a message until its subscriber acknowledges or nacks it. If the process dies,
//     another subscriber gets the message.
//   - Subscribers of a group share its messages, in one process and in several. A subscription passes one message at a time. Subscribe
//     several times to handle several at once.
//   - If the group has [rheo.OrderingKey], messages with the same key keep their order; see [PublisherConfig].KeyMetadata. A nacked message
//     then holds up the later ones of its key until it is acknowledged or becomes a dead letter. With [rheo.OrderingPartition], that applies
//     to all messages of a partition.
//   - Each nack counts as an attempt. From the fourth one on, the message waits for the retry delays of the group. After MaxAttempts it
//     becomes a dead letter; see [rheo.Group.DeadLetters]. [Reject], [RetryAfter] and [SubscriberConfig].OnNack change what a nack means.
//   - Messages stay in the stream. A group that is created later reads the topic from its beginning, and [rheo.Group.Replay] delivers
//     messages again.
//
// The UUID of a message is the ID of the event. If you publish a UUID again that the topic's partition has, nothing is stored. So you
// can repeat a publish that failed. A message that the poison queue or the requeuer publishes again is a new event with the same UUID, and
// so is one that a handler passes, with its context, into a topic in which it has been.
//
// A payload that is JSON becomes the payload of the event, so you can query it; it comes back as the
// same JSON value, but not always as the same bytes. All other payloads come back byte for byte. With [PublisherConfig].ExactPayload, all
// payloads do.
package rheowatermill
