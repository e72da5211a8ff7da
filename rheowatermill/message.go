package rheowatermill

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/rheo-go/rheo"
)

// A Watermill handler receives only a message, which it can ack or nack. To expose Rheo's extra information and
// outcomes, such as the attempt number and Reject, each message's context carries its delivery.

// errNacked is the reason recorded for a plain nack.
var errNacked = errors.New("nacked")

// heldEvent is the value in a message's context.
type heldEvent struct {
	delivery *rheo.Delivery

	mu   sync.Mutex
	nack error // the outcome set by Reject or RetryAfter, if any
}

type heldKey struct{}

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

// nackOutcome returns the outcome that Reject or RetryAfter set, falling back to the result of otherwise.
func (h *heldEvent) nackOutcome(otherwise func(*rheo.Delivery) error) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.nack != nil {
		return h.nack
	}
	return otherwise(h.delivery)
}
