package pgstore

import (
	"maps"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore/internal/rotation"
)

// A notice is the payload of a notification. It says what has happened in a stream, so that only the affected processes
// and groups wake up:
//
//	n:{"stream":"orders","from":81,"ticket":42,"types":{"placed":2}}
//
// SQL functions and users' transactions send a simpler payload, such as "p:orders", after they have staged events.

// Payload prefixes.
const (
	noticePrefix = "n:"
	stagedHint   = "p:" // followed by a stream's name; also hard-coded in SQL
)

// maxPayloadBytes is PostgreSQL's limit for a notification.
const maxPayloadBytes = 7999

// moversName stands in for a group's name in the reports of movers (mover.go). It isn't a valid group name.
const moversName = ""

// notice describes changes in one stream. All its counts are numbers of events.
type notice struct {
	Stream string `json:"stream"`
	From   uint64 `json:"from"`             // the sending store's ID
	Ticket uint64 `json:"ticket,omitempty"` // decides which processes wake; see package rotation

	Types   map[string]int `json:"types,omitempty"`   // new events, by type
	Untyped int            `json:"untyped,omitempty"` // new events whose types are too many to list
	Due     map[string]int `json:"due,omitempty"`     // other work, such as released events, by group
	Taken   map[string]int `json:"taken,omitempty"`   // events that the sender fetches itself, by group

	WakesAll bool `json:"all,omitempty"`  // a change that concerns everyone, such as new group settings
	IsBusy   bool `json:"busy,omitempty"` // transactions are appending without notifying, so poll for their events

	Reports map[string]rotation.Report `json:"reports,omitempty"` // by group
}

func countTypes(events []rheo.Event) map[string]int {
	types := make(map[string]int)
	for i := range events {
		types[events[i].Type]++
	}
	return types
}

func (n *notice) hasNewEvents() bool { return len(n.Types) > 0 || n.Untyped > 0 }

func (n *notice) hasWork() bool { return n.hasNewEvents() || len(n.Due) > 0 || n.WakesAll }

// countNew returns how many new events may have one of the types. A nil slice matches all types.
func (n *notice) countNew(types []string) int {
	count := n.Untyped
	if types == nil {
		for _, events := range n.Types {
			count += events
		}
	}
	for _, name := range types {
		count += n.Types[name]
	}
	return count
}

func (n *notice) merge(later *notice) {
	n.Types = addCounts(n.Types, later.Types)
	n.Due = addCounts(n.Due, later.Due)
	n.Taken = addCounts(n.Taken, later.Taken)
	n.WakesAll = n.WakesAll || later.WakesAll
	n.IsBusy = n.IsBusy || later.IsBusy
	for group, report := range later.Reports {
		if n.Reports == nil {
			n.Reports = make(map[string]rotation.Report)
		}
		report.Left += n.Reports[group].Left
		n.Reports[group] = report
	}
}

func addCounts(sum, more map[string]int) map[string]int {
	if sum == nil {
		return maps.Clone(more)
	}
	for name, count := range more {
		sum[name] += count
	}
	return sum
}

// listPayloads returns the payloads to send. A notice that is too long is split into several less precise ones.
func (n *notice) listPayloads() []string {
	whole := n.encode()
	if len(whole) <= maxPayloadBytes {
		return []string{whole}
	}
	var payloads []string
	for group, report := range n.Reports {
		part := notice{Stream: n.Stream, From: n.From, Reports: map[string]rotation.Report{group: report}}
		payloads = append(payloads, part.encode())
	}
	short := notice{
		Stream: n.Stream, From: n.From, Ticket: n.Ticket, Untyped: n.countNew(nil), WakesAll: n.WakesAll || len(n.Due) > 0, IsBusy: n.IsBusy,
	}
	return append(payloads, short.encode())
}

func (n *notice) encode() string { return noticePrefix + encodeJSON(n) }
