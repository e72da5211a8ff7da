package rheowatermill

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"
)

// MetadataUUID names the metadata of an event that has the UUID of its message, if the event has another ID. Messages do not have this
// metadata.
const MetadataUUID = "rheo_watermill_uuid"

// metadataReason has the error for which the poison queue has published a message.
const metadataReason = "reason_poisoned"

// republishMarks names the metadata that Watermill's poison queue and requeuer set before they publish a message again.
var republishMarks = []string{metadataReason, "topic_poisoned", "handler_poisoned", "subscriber_poisoned", "_watermill_requeuer_retries"}

// eventID returns the ID of the event for a message. That is its UUID, unless the message is published again on purpose: by the poison
// queue, by the requeuer, or into the topic from which it comes. The topic may then have the UUID already. Such a message gets an ID that
// is new for each round, and the same if the call is repeated.
func eventID(topic string, m *message.Message) string {
	from := Delivery(m.Context())
	isAgain := from != nil && from.Stream == topic && messageUUID(from.ID, from.Metadata) == m.UUID
	for _, name := range republishMarks {
		_, isMarked := m.Metadata[name]
		isAgain = isAgain || isMarked
	}
	if !isAgain || m.UUID == "" {
		return m.UUID
	}
	round := []string{m.UUID}
	for _, name := range republishMarks {
		round = append(round, m.Metadata[name])
	}
	if from != nil {
		round = append(round, from.Stream, from.Group, fmt.Sprint(from.Partition, from.Sequence))
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", round))
	return fmt.Sprintf("again-%x", sum[:16])
}

// messageUUID returns the UUID of the message behind an event.
func messageUUID(id string, metadata map[string]string) string {
	if uuid := metadata[MetadataUUID]; uuid != "" {
		return uuid
	}
	return id
}

// storableReason returns the error of a handler as metadata can have it. Otherwise the poison queue could not publish the message.
func storableReason(reason string) string {
	const most = 8 << 10
	return strings.ToValidUTF8(strings.ReplaceAll(reason[:min(len(reason), most)], "\x00", "\uFFFD"), "\uFFFD")
}
