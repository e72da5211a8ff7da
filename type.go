package rheo

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/rheo-go/rheo/internal/heartbeat"
)

// With plain events, a typo in "order.placed" or a wrong payload shows up only when a handler fails. A Type lets the
// compiler check both. To read older payloads, it has one reader for its own name and one for each name that it
// upgrades.

// Type ties the name of an event type to the Go type of its payload, so that producers and consumers cannot
// disagree. Declare each type once, in a package that both import:
//
//	var Placed = rheo.NewType[Order]("order.placed")
//
//	orders.Append(ctx, Placed.New(order.Customer, order))
//	consumer := rheo.NewConsumer(billing, rheo.Route(Placed.Handle(bill)), nil)
//
// A Type needs no registration, and its events are ordinary events. It is safe for concurrent use.
type Type[T any] struct {
	name    string
	encode  func(T) ([]byte, error)
	readers []typeReader[T] // the type's own name first, then the older names
	err     error           // from validating the arguments of NewType
}

// typeReader reads the events stored under one type name.
type typeReader[T any] struct {
	name string
	// read decodes a payload, and upgrades it to a T.
	read func(payload []byte) (T, error)
	// rewrite decodes and re-encodes a payload without upgrading it, which reveals what decoding drops.
	rewrite func(payload []byte) ([]byte, error)
}

// TypeOption is an option of [NewType]. [Upgrade] and [Codec] return one.
type TypeOption[T any] struct {
	older  []typeReader[T]
	encode func(T) ([]byte, error)
	decode func(payload []byte) (T, error)
	err    error
}

// NewType returns an event type with the given name, whose payload is a JSON-encoded T. The name is stored with
// each event, so never change it. To make an incompatible change to the payload, declare a new type with an
// [Upgrade].
//
// If the name or an option is invalid, appending, decoding or checking an event of this type returns [ErrInvalid].
func NewType[T any](name string, options ...TypeOption[T]) *Type[T] {
	t := &Type[T]{name: name, encode: encodeJSON[T], err: checkName("name", name)}
	decode := decodeStrictNull[T]
	var older []typeReader[T]
	for _, option := range options {
		t.err = cmp.Or(t.err, option.err)
		older = append(older, option.older...)
		if option.decode != nil {
			t.encode = option.encode
			decode = option.decode
		}
	}
	own := typeReader[T]{name: name, read: decode, rewrite: func(payload []byte) ([]byte, error) {
		value, err := decode(payload)
		if err != nil {
			return nil, err
		}
		return t.encode(value)
	}}
	t.readers = append([]typeReader[T]{own}, older...)
	t.err = cmp.Or(t.err, checkTypeNames(t.Names()))
	if t.err != nil {
		t.err = fmt.Errorf("type %q: %w", name, t.err)
	}
	return t
}

func checkTypeNames(names []string) error {
	for i, name := range names {
		if name == otherTypes {
			return invalidf("name", "must not be %q; for events of all other types, use OtherTypes", otherTypes)
		}
		if slices.Contains(names[:i], name) {
			return invalidf("name", "%q is used twice; give each version a name of its own", name)
		}
	}
	return nil
}

func encodeJSON[T any](value T) ([]byte, error) { return json.Marshal(value) }

// decodeStrictNull is like [json.Unmarshal], but rejects null unless T is empty or its zero value encodes as null.
// Otherwise an event without a payload would silently decode as, say, an order with a total of 0.
func decodeStrictNull[T any](payload []byte) (value T, err error) {
	null := []byte("null")
	if bytes.Equal(bytes.TrimSpace(payload), null) && reflect.TypeFor[T]().Size() > 0 {
		if zero, _ := json.Marshal(value); !bytes.Equal(zero, null) {
			return value, errors.New("the payload is null")
		}
	}
	err = json.Unmarshal(payload, &value)
	return value, err
}

// Upgrade lets a type read events of an older type, which is known as upcasting. The stored events are not
// modified, and convert is called each time one is read.
//
//	var PlacedV1 = rheo.NewType[OrderV1]("order.placed")
//	var Placed = rheo.NewType[Order]("order.placed.v2", rheo.Upgrade(PlacedV1, toV2))
//
// Upgrades are chained, so a third version needs only an upgrade from the second. If convert returns an error, the
// event is treated as undecodable.
func Upgrade[Old, New any](old *Type[Old], convert func(Old) (New, error)) TypeOption[New] {
	if old == nil || convert == nil {
		return TypeOption[New]{err: invalidf("Upgrade", "needs a type and a function, but one of them is nil")}
	}
	option := TypeOption[New]{err: old.err}
	for _, reader := range old.readers {
		read := func(payload []byte) (upgraded New, err error) {
			value, err := reader.read(payload)
			if err != nil {
				return upgraded, err
			}
			upgraded, err = convert(value)
			if err != nil {
				return upgraded, fmt.Errorf("upgrade from %q: %w", old.name, err)
			}
			return upgraded, nil
		}
		option.older = append(option.older, typeReader[New]{name: reader.name, read: read, rewrite: reader.rewrite})
	}
	return option
}

// Codec makes a type use your functions instead of encoding/json, for example protojson for Protobuf messages. The
// output of encode must be JSON. Prefer Codec to [HandleDecoded], which is meant for handlers without a [Type].
func Codec[T any](encode func(T) ([]byte, error), decode func(payload []byte) (T, error)) TypeOption[T] {
	if encode == nil || decode == nil {
		return TypeOption[T]{err: invalidf("Codec", "needs two functions, but one of them is nil")}
	}
	return TypeOption[T]{encode: encode, decode: decode}
}

// Name returns the type name under which new events are stored.
func (t *Type[T]) Name() string { return t.name }

// Names returns the name of the type, and those of the older types that it upgrades. Use it for [Filter].Types in a
// query. For the filter of a group, prefer [FilterFor].
func (t *Type[T]) Names() []string {
	names := make([]string, len(t.readers))
	for i := range t.readers {
		names[i] = t.readers[i].name
	}
	return names
}

// New returns an event of this type. You can set its ID and its other fields before you append or schedule it. If
// the payload cannot be encoded, the call that appends or schedules it returns the error.
func (t *Type[T]) New(key string, payload T) Event {
	encoded, err := t.encode(payload)
	err = cmp.Or(t.err, err)
	if err != nil {
		encoded = []byte(notJSON + err.Error())
	}
	return Event{Type: t.name, Key: key, Payload: encoded}
}

// Decode returns the payload of an event, upgraded if it is of an older type. Use it for the results of a query,
// and in a [BatchHandler]. If the event has a different type or cannot be decoded, the error is [ErrInvalid]. A
// handler that returns this error uses no attempt while another of the group's processes may understand the event.
func (t *Type[T]) Decode(event Event) (payload T, err error) {
	reader := t.findReader(event.Type)
	switch {
	case t.err != nil:
		return payload, fmt.Errorf("rheo: %w", t.err)
	case reader == nil:
		err = invalidf("event", "%q has the type %q, want one of %q", event.ID, event.Type, t.Names())
		return payload, &refusalError{Refusal: heartbeat.Refusal{Type: event.Type}, err: fmt.Errorf("rheo: %w", err)}
	}
	payload, err = reader.read(event.Payload)
	if err != nil {
		err = fmt.Errorf("rheo: %w: cannot decode the event %q as %T: %w", ErrInvalid, event.ID, payload, err)
		return payload, &refusalError{Refusal: heartbeat.Refusal{Type: event.Type, IsTypeKnown: true}, err: err}
	}
	return payload, nil
}

func (t *Type[T]) findReader(name string) *typeReader[T] {
	for i := range t.readers {
		if t.readers[i].name == name {
			return &t.readers[i]
		}
	}
	return nil
}

// TypeHandler handles the events of one type. Pass it to [Route] and [FilterFor].
type TypeHandler struct {
	handlers map[string]Handler // by type name, including the older names
	name     string             // empty unless the handler is that of a [Type]
	older    []string           // the names that the handler gets only through an upgrade
	policy   *Policy            // nil unless With was called
}

// Handle returns a handler for the events of this type, and of the older types that it upgrades. It decodes the
// payload before it calls handle, as [HandleJSON] does. The delivery still carries the original type and payload,
// as stored.
func (t *Type[T]) Handle(handle func(ctx context.Context, d *Delivery, payload T) error) TypeHandler {
	h := TypeHandler{handlers: make(map[string]Handler), name: t.name, older: t.Names()[1:]}
	for _, reader := range t.readers {
		if t.err != nil {
			h.handlers[reader.name] = failWith(t.err)
		} else {
			h.handlers[reader.name] = decodeAndHandle(reader.read, handle)
		}
	}
	return h
}

// HandleWith is like [Type.Handle], but takes a [Handler] that does its own decoding, such as an inbox handler:
//
//	Placed.HandleWith(inbox.HandleSQLTx(db, writeInvoice))
//
// If the handler is built on [HandleJSON] or [HandleDecoded], it receives the payload as decoded and upgraded by this
// type. If the handler expects a Go type other than T, every event fails with [ErrInvalid]. On a SQL store, prefer
// [Type.Handle] with [InTx], which catches that mistake at compile time.
func (t *Type[T]) HandleWith(handler Handler) TypeHandler {
	return t.Handle(func(ctx context.Context, d *Delivery, payload T) error {
		withPayload := *d
		withPayload.decoded = &payload
		return handler(ctx, &withPayload)
	})
}

// OtherTypes gives [Route] a fallback for event types that have no handler of their own.
func OtherTypes(handler Handler) TypeHandler {
	return TypeHandler{handlers: map[string]Handler{otherTypes: handler}}
}

// Ignore returns a handler that only acknowledges the events of the given types. When you remove a type's handler, put
// Ignore in its place:
//
//	handlers := []rheo.TypeHandler{Placed.Handle(bill), rheo.Ignore("cart.viewed")}
//
// Otherwise the type's events become dead letters, because Rheo cannot tell a removed handler from a rollback. In a
// queue of package jobs, an ignored job is cancelled.
func Ignore(types ...string) TypeHandler {
	h := TypeHandler{handlers: make(map[string]Handler)}
	for _, name := range types {
		h.handlers[name] = func(_ context.Context, d *Delivery) error {
			if d.held != nil {
				d.held.Ignore()
			}
			return nil
		}
	}
	return h
}

// Route returns a handler that passes each event to the handler for its type. Prefer it to [HandleTypes], which is
// for events without a [Type].
//
//	handler := rheo.Route(Placed.Handle(bill), Refunded.Handle(refund))
//
// Without [OtherTypes], an event of an unknown type is left to the group's other processes without using an attempt, so
// that a newer one can handle it during a deploy. If no running process understands the event, it becomes a dead
// letter after a few minutes, unless the group has StrictOrder or a MaxAttempts of -1. Where that wait blocks a key or a
// partition, a process waits only once for each type, and then makes the type's events dead letters at once.
//
// If an old type has a handler of its own, its events go to that handler instead of through an [Upgrade]. If two
// handlers match an event equally well, the event fails with [ErrInvalid].
func Route(handlers ...TypeHandler) Handler {
	own := make(map[string]Handler)
	all := make(map[string]Handler)
	for _, h := range handlers {
		for name, handler := range h.handlers {
			handler = h.policy.wrap(handler)
			claims := own
			if slices.Contains(h.older, name) {
				claims = all
			}
			if claims[name] != nil {
				handler = failWith(invalidf("Route", "has two handlers for events of type %q", name))
			}
			claims[name] = noteRoutedType(cmp.Or(h.name, name), handler)
		}
	}
	maps.Copy(all, own)
	return dispatchByType(all)
}

// FilterFor returns a filter that selects the types of the handlers, including the older types that they upgrade. With
// [OtherTypes], or without any handler, it selects all events.
//
//	handlers := []rheo.TypeHandler{Placed.Handle(bill), Refunded.Handle(refund)}
//	config := &rheo.GroupConfig{Filter: rheo.FilterFor(handlers...)}
//	billing, err := orders.EnsureGroup(ctx, "billing", config)
//	...
//	consumer := rheo.NewConsumer(billing, rheo.Route(handlers...), nil)
//
// A group skips the events that its filter excludes, and a wider filter does not bring them back, so call EnsureGroup
// before anything publishes a new type. Adding a handler needs nothing else. When you remove one, put [Ignore]
// in its place, because the type stays in the stored filter and its events would become dead letters.
func FilterFor(handlers ...TypeHandler) Filter {
	var names []string
	for _, h := range handlers {
		names = slices.AppendSeq(names, maps.Keys(h.handlers))
	}
	if len(names) == 0 || slices.Contains(names, otherTypes) {
		// An empty filter would leave the group's stored filter in place.
		return Filter{Where: []Condition{{Field: "sequence", Op: ">", Value: 0}}}
	}
	slices.Sort(names)
	return Filter{Types: slices.Compact(names)}
}

// failWith returns a handler that reports a programming mistake. Its events are retried rather than rejected, so that
// they are still there once the mistake is fixed.
func failWith(err error) Handler {
	return func(context.Context, *Delivery) error { return err }
}
