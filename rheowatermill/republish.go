package rheowatermill

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/rheo-go/rheo"
)

// A message's UUID is its event's ID, which makes Publish idempotent. But Watermill also republishes messages on
// purpose, for example when its requeuer takes one out of the poison queue, and those must not be dropped as
// duplicates. This file recognizes such messages and gives their events new IDs.

// Like [MetadataEncoding], these metadata entries are stored on events but hidden from subscribers.
const (
	// MetadataUUID contains the message's UUID if it differs from the event's ID.
	MetadataUUID = "rheo_watermill_uuid"
	// MetadataTopics lists the topics that the message has already passed through, one per line.
	MetadataTopics = "rheo_watermill_topics"
)

func isReserved(name string) bool {
	return name == MetadataEncoding || name == MetadataUUID || name == MetadataTopics
}

// metadataReason is the entry in which Watermill's poison queue records the handler's error.
const metadataReason = "reason_poisoned"

// republishMarks are the metadata entries that Watermill's poison queue and requeuer set before republishing.
var republishMarks = []string{metadataReason, "topic_poisoned", "handler_poisoned", "subscriber_poisoned", "_watermill_requeuer_retries"}

// setID sets the event's ID to the message's UUID, unless the message is being republished on purpose and the topic may
// already contain that UUID. That applies to the poison queue, the requeuer, and a handler that forwards a message to a
// topic that it has already passed through.
func setID(e *rheo.Event, topic string, m *message.Message) {
	e.ID = m.UUID
	if e.ID == "" {
		return
	}
	isRepublished := slices.ContainsFunc(republishMarks, func(name string) bool { return m.Metadata[name] != "" })
	from := Delivery(m.Context())
	if from != nil && messageUUID(from.ID, from.Metadata) == m.UUID {
		topics := from.Metadata[MetadataTopics] + from.Stream + "\n"
		isRepublished = isRepublished || from.ID != m.UUID || slices.Contains(strings.Split(topics, "\n"), topic)
		if !isRepublished {
			e.Metadata[MetadataTopics] = topics
		}
	}
	if isRepublished {
		e.ID = roundID(m, from)
		e.Metadata[MetadataUUID] = m.UUID
	}
}

// roundID derives an ID that differs each time a message is republished, but stays the same when a Publish call is
// retried. The argument from may be nil.
func roundID(m *message.Message, from *rheo.Delivery) string {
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

func messageUUID(id string, metadata map[string]string) string {
	if uuid := metadata[MetadataUUID]; uuid != "" {
		return uuid
	}
	return id
}

// storableReason truncates and sanitizes a handler's error text so that it is valid metadata. Otherwise the poison
// queue could fail to publish the message.
func storableReason(reason string) string {
	const most = 8 << 10
	return strings.ToValidUTF8(strings.ReplaceAll(reason[:min(len(reason), most)], "\x00", "\uFFFD"), "\uFFFD")
}
