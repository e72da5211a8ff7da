package rheowatermill

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/rheo-go/rheo"
)

// The UUID of a message is the ID of its event, so a repeated Publish stores nothing twice. But Watermill also
// publishes the same message again on purpose, for example when its requeuer takes it out of the poison queue. That
// must not be dropped as a duplicate. This file recognizes such a message, and gives its event another ID.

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

// metadataReason has the error for which the poison queue has published a message.
const metadataReason = "reason_poisoned"

// republishMarks names the metadata that Watermill's poison queue and requeuer set before they publish a message again.
var republishMarks = []string{metadataReason, "topic_poisoned", "handler_poisoned", "subscriber_poisoned", "_watermill_requeuer_retries"}

// setID gives the event for a message its ID. That is the UUID, unless the message is published again on purpose: by the poison queue, by
// the requeuer, or by a handler into a topic in which it has been. The topic may then have the UUID already.
func setID(e *rheo.Event, topic string, m *message.Message) {
	e.ID = m.UUID
	if e.ID == "" {
		return
	}
	isAgain := slices.ContainsFunc(republishMarks, func(name string) bool { return m.Metadata[name] != "" })
	from := Delivery(m.Context())
	if from != nil && messageUUID(from.ID, from.Metadata) == m.UUID {
		topics := from.Metadata[MetadataTopics] + from.Stream + "\n"
		isAgain = isAgain || from.ID != m.UUID || slices.Contains(strings.Split(topics, "\n"), topic)
		if !isAgain {
			e.Metadata[MetadataTopics] = topics
		}
	}
	if isAgain {
		e.ID = roundID(m, from)
		e.Metadata[MetadataUUID] = m.UUID
	}
}

// roundID returns an ID that is new for each round of a message, and the same if a call of Publish is repeated. From may be nil.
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
