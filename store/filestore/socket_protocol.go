package filestore

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// The process that has opened a directory, its owner, serves calls from other processes on a socket. Each call uses its
// own connection, and consists of three lines of JSON:
//
//	owner:  greeting
//	caller: request
//	owner:  reply (for Notify, one byte per notification instead)
//
// The caller cancels a call by closing the connection. The owner refuses unknown methods and fields, and the caller
// ignores unknown fields, so protocolVersion only has to change if the meaning of an existing field changes.
const (
	socketFile      = "rheo.sock"
	protocolVersion = 1
)

type connection interface {
	io.ReadWriteCloser
	SetDeadline(time.Time) error
}

// greeting tells the caller that the owner has accepted the connection and will answer the request.
type greeting struct {
	Version int
	IsTool  bool // the owner was created by Join, so the caller may take over when it exits
}

type request struct {
	Method       string
	Stream       string               `json:",omitzero"`
	Group        string               `json:",omitzero"`
	Names        []string             `json:",omitzero"`
	Groups       []store.GroupName    `json:",omitzero"`
	StreamConfig rheo.StreamConfig    `json:",omitzero"`
	GroupConfig  rheo.GroupConfig     `json:",omitzero"`
	Role         string               `json:",omitzero"`
	Author       settings.Author      `json:",omitzero"`
	Progress     storeparts.Progress  `json:",omitzero"`
	After        []int64              `json:",omitzero"`
	AfterLetter  *rheo.DeadLetter     `json:",omitzero"`
	Limit        int                  `json:",omitzero"`
	Reason       string               `json:",omitzero"`
	Until        time.Time            `json:",omitzero"`
	Events       []rheo.Event         `json:",omitzero"`
	Append       store.AppendRequest  `json:",omitzero"`
	Read         store.ReadRequest    `json:",omitzero"`
	Query        store.QueryRequest   `json:",omitzero"`
	Trim         store.TrimRequest    `json:",omitzero"`
	Erase        store.EraseRequest   `json:",omitzero"`
	Fetch        store.FetchRequest   `json:",omitzero"`
	Renew        store.RenewRequest   `json:",omitzero"`
	Settle       store.SettleRequest  `json:",omitzero"`
	Pending      store.PendingRequest `json:",omitzero"`
	Repair       store.RepairRequest  `json:",omitzero"`
	Lock         store.LockRequest    `json:",omitzero"`

	Consumer string        `json:",omitzero"`
	Holds    []rheo.Hold   `json:",omitzero"`
	KeepFor  time.Duration `json:",omitzero"`
	Limits   limitRequest  `json:",omitzero"`

	HeartbeatID int64               `json:",omitzero"`
	Heartbeat   string              `json:",omitzero"`
	History     store.HistoryChange `json:",omitzero"`

	Schedule      store.ScheduleRequest  `json:",omitzero"`
	ScheduledPage store.ScheduledRequest `json:",omitzero"`
	Scheduled     []rheo.ScheduledEvent  `json:",omitzero"`
	IDs           map[int][]string       `json:",omitzero"`

	StreamID string              `json:",omitzero"`
	Within   map[int]store.Range `json:",omitzero"`
	Blocks   []store.Block       `json:",omitzero"`
	Marks    []store.TimeMark    `json:",omitzero"`
}

func (r *request) isReadOnly() bool {
	return slices.Contains([]string{
		"Streams", "Groups", "Read", "ReadErased", "Query", "Pending", "DeadLetters", "LastDeadLetters",
		"Scheduled", "NextScheduled", "CountScheduled", "FindIDs", "ReadLimits", "Heartbeats", "CountKept",
		"OpenLog", "HasIndexFor", "Search", "ReadMarks", "MeasureMarks",
	}, r.Method)
}

type reply struct {
	Error       *sentError           `json:",omitzero"`
	Streams     []rheo.StreamInfo    `json:",omitzero"`
	Groups      []rheo.GroupInfo     `json:",omitzero"`
	Events      []rheo.Event         `json:",omitzero"`
	Duplicates  int                  `json:",omitzero"`
	More        bool                 `json:",omitzero"`
	Count       int64                `json:",omitzero"`
	Deliveries  []*rheo.Delivery     `json:",omitzero"`
	Report      store.FetchReport    `json:",omitzero"`
	LeaseErrors errorList            `json:",omitzero"`
	Pending     []store.PendingEvent `json:",omitzero"`
	DeadLetters []rheo.DeadLetter    `json:",omitzero"`
	Lock        store.LockResult     `json:",omitzero"`

	Scheduled []rheo.ScheduledEvent `json:",omitzero"`
	IDs       []string              `json:",omitzero"`
	Next      map[string]time.Time  `json:",omitzero"`
	Now       time.Time             `json:",omitzero"`

	StreamID string           `json:",omitzero"`
	HasIndex bool             `json:",omitzero"`
	Marks    []store.TimeMark `json:",omitzero"`

	Limits []store.LimitRecord `json:",omitzero"`
	Stored []bool              `json:",omitzero"`

	Heartbeats []store.Heartbeat `json:",omitzero"`
}

type message interface {
	listPayloads() []*json.RawMessage
}

func (r *request) listPayloads() []*json.RawMessage { return payloadsOf(r.Events, r.Scheduled) }

func (r *reply) listPayloads() []*json.RawMessage {
	payloads := payloadsOf(r.Events, r.Scheduled)
	for _, d := range r.Deliveries {
		payloads = append(payloads, &d.Payload)
	}
	for i := range r.DeadLetters {
		payloads = append(payloads, &r.DeadLetters[i].Payload)
	}
	return payloads
}

func payloadsOf(events []rheo.Event, scheduled []rheo.ScheduledEvent) []*json.RawMessage {
	payloads := make([]*json.RawMessage, 0, len(events)+len(scheduled))
	for i := range events {
		payloads = append(payloads, &events[i].Payload)
	}
	for i := range scheduled {
		payloads = append(payloads, &scheduled[i].Payload)
	}
	return payloads
}

// envelope carries a message's payloads separately, as raw bytes. If they were embedded as JSON they would be
// reformatted, and an erased event's missing payload would turn into null.
type envelope struct {
	Message  message
	Payloads [][]byte
}

// writeMessage sends m. As a side effect, it sets m's payloads to nil.
func writeMessage(w io.Writer, m message) error {
	e := envelope{Message: m}
	for _, payload := range m.listPayloads() {
		e.Payloads = append(e.Payloads, *payload)
		*payload = nil
	}
	return json.NewEncoder(w).Encode(e)
}

func readMessage(d *json.Decoder, m message) error {
	e := envelope{Message: m}
	if err := d.Decode(&e); err != nil {
		return err
	}
	payloads := m.listPayloads()
	if len(payloads) != len(e.Payloads) {
		return errMalformed
	}
	for i, payload := range payloads {
		*payload = e.Payloads[i]
	}
	return nil
}

// readRequest reads a request. It restores the Go types that [store.Predicate] promises for predicate values, which
// JSON does not preserve.
func readRequest(from io.Reader) (*request, error) {
	d := json.NewDecoder(from)
	d.UseNumber()
	d.DisallowUnknownFields()
	var r request
	if err := readMessage(d, &r); err != nil {
		return nil, err
	}
	for _, p := range slices.Concat(r.Query.Where, r.Fetch.Where) {
		if p.Field != "timestamp" {
			continue
		}
		for i, value := range p.Values {
			text, _ := value.(string)
			t, err := time.Parse(time.RFC3339Nano, text)
			if err != nil {
				return nil, err
			}
			p.Values[i] = t
		}
	}
	return &r, nil
}

// sentinels lists the errors that [errors.Is] still matches after crossing the socket, by their names in the protocol.
var sentinels = map[string]error{
	"earlier_open":     store.ErrEarlierOpen,
	"given_up":         store.ErrGivenUp,
	"not_found":        rheo.ErrNotFound,
	"invalid":          rheo.ErrInvalid,
	"conflict":         rheo.ErrConflict,
	"stale_lease":      rheo.ErrStaleLease,
	"unavailable":      rheo.ErrUnavailable,
	"ambiguous":        rheo.ErrAmbiguous,
	"refused":          rheo.ErrRefused,
	"unsupported":      rheo.ErrUnsupported,
	"receipt_mismatch": store.ErrReceiptMismatch,
	"lock_lost":        store.ErrLockLost,
	"other_last":       store.ErrOtherLast,
}

type sentError struct {
	Text      string
	Sentinels []string
}

func (e *sentError) Error() string { return e.Text }

func (e *sentError) Is(target error) bool {
	return slices.ContainsFunc(e.Sentinels, func(name string) bool { return sentinels[name] == target })
}

func encodeError(err error) *sentError {
	if err == nil {
		return nil
	}
	e := &sentError{Text: err.Error()}
	for name, sentinel := range sentinels {
		if errors.Is(err, sentinel) {
			e.Sentinels = append(e.Sentinels, name)
		}
	}
	return e
}

func decodeError(e *sentError) error {
	if e == nil {
		return nil
	}
	return e
}

// errorList holds one result per lease, which is nil on success.
type errorList []error

// MarshalJSON implements [json.Marshaler].
func (l errorList) MarshalJSON() ([]byte, error) {
	sent := make([]*sentError, len(l))
	for i, err := range l {
		sent[i] = encodeError(err)
	}
	return json.Marshal(sent)
}

// UnmarshalJSON implements [json.Unmarshaler].
func (l *errorList) UnmarshalJSON(text []byte) error {
	var sent []*sentError
	err := json.Unmarshal(text, &sent)
	for _, e := range sent {
		*l = append(*l, decodeError(e))
	}
	return err
}

// closeOnDone closes c when ctx is cancelled, which interrupts reads and writes. Call closeNow once you are done with
// c.
func closeOnDone(ctx context.Context, c io.Closer) (closeNow func()) {
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	return func() {
		stop()
		_ = c.Close()
	}
}
