package rheowatermill

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/rheo-go/rheo"
)

// A handler of Watermill gets only a message, and can only acknowledge or nack it. Rheo knows more, such as the
// attempt, and can do more, such as reject. So the context of each message carries its delivery, and the functions here
// reach it through the message.

// errNacked is the reason of a nack that gave none.
var errNacked = errors.New("nacked")

// heldEvent is the event behind a message, and what its nack means if the handler has chosen that.
type heldEvent struct {
	delivery *rheo.Delivery

	mu   sync.Mutex
	nack error // nil unless Reject or RetryAfter was called
}

type heldKey struct{}

// newMessage returns the message for an event.
func newMessage(ctx context.Context, e *rheo.Event) (*message.Message, error) {
	payload, err := decodePayload(e.Payload, e.Metadata[MetadataEncoding])
	if err != nil {
		return nil, err
	}
	msg := message.NewMessage(messageUUID(e.ID, e.Metadata), payload)
	for name, value := range e.Metadata {
		if !isReserved(name) {
			msg.Metadata[name] = value
		}
	}
	msg.SetContext(ctx)
	return msg, nil
}

// Delivery returns the delivery behind a message, given the message's context, so that you can read its attempt,
// partition, sequence number and key. It returns nil if the message did not come from a [Subscriber]. Ack or nack
// the message as usual instead of settling the delivery.
func Delivery(ctx context.Context) *rheo.Delivery {
	if h, ok := ctx.Value(heldKey{}).(*heldEvent); ok {
		return h.delivery
	}
	return nil
}

// Reject nacks the message and makes it a dead letter, with err as the reason. It returns false if the message was
// already acked or did not come from a [Subscriber].
func Reject(msg *message.Message, err error) bool {
	return nackWith(msg, rheo.Reject(reasonFor(err)))
}

// RetryAfter nacks the message so that it is redelivered after delay, with err as the reason. It returns false in
// the same cases as [Reject].
func RetryAfter(msg *message.Message, delay time.Duration, err error) bool {
	return nackWith(msg, rheo.RetryAfter(delay, reasonFor(err)))
}

func reasonFor(err error) error {
	if err == nil {
		return errNacked
	}
	return err
}

func nackWith(msg *message.Message, outcome error) bool {
	h, ours := msg.Context().Value(heldKey{}).(*heldEvent)
	if ours {
		h.mu.Lock()
		h.nack = outcome
		h.mu.Unlock()
	}
	return msg.Nack() && ours
}

// nackOutcome returns what the nack of the message means: what its handler has chosen, or else the result of otherwise.
func (h *heldEvent) nackOutcome(otherwise func(*rheo.Delivery) error) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.nack != nil {
		return h.nack
	}
	return otherwise(h.delivery)
}
