package pgstore

import (
	"maps"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore/internal/rotation"
)

// This file has the payloads of notifications. A notice says what has happened in a stream, so that it wakes only the
// processes and groups that it concerns:
//
//	n:{"stream":"orders","from":81,"ticket":42,"types":{"placed":2}}
//
// Earlier releases ignore that. So the same transaction then sends the plain hints that they know, such as "e:orders".
// A listener that has understood the notice skips them. Processes of different releases read each other's payloads, so
// only add fields, also to rotation.Report.

// The kinds of payloads. In a plain hint, the name of a stream follows.
const (
	noticePrefix = "n:"
	eventsHint   = "e:" // any group may have something to fetch
	stagedHint   = "p:" // a transaction has staged events; the SQL statements have this text, too
)

// maxPayloadBytes is the limit of PostgreSQL.
const maxPayloadBytes = 7999

// moversName stands for the movers of a stream in place of a group. No group can have it.
const moversName = ""

// notice is about one stream. All its numbers count events.
type notice struct {
	Stream string `json:"stream"`
	From   uint64 `json:"from"`             // the ID of the store that has sent it
	Ticket uint64 `json:"ticket,omitempty"` // see package rotation

	Types   map[string]int `json:"types,omitempty"`   // new events
	Untyped int            `json:"untyped,omitempty"` // new events whose types are too many to list
	Due     map[string]int `json:"due,omitempty"`     // by group: what else it has to fetch, such as released events
	Taken   map[string]int `json:"taken,omitempty"`   // by group: what the sender fetches itself

	WakesAll bool `json:"all,omitempty"`  // something else has changed, such as the settings of a group
	IsBusy   bool `json:"busy,omitempty"` // transactions stage events without a notification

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

// hasWork reports whether some group may have something to fetch.
func (n *notice) hasWork() bool { return n.hasNewEvents() || len(n.Due) > 0 || n.WakesAll }

// countNew returns how many new events may have one of the types. Nil stands for all types.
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

// dropPromises removes the work that the sender says it will do, for a notice that may come from another store. What
// remains can cause a needless fetch, but cannot make this process leave its events to the sender.
func (n *notice) dropPromises() {
	n.Taken = nil
	for group, report := range n.Reports {
		report.Share = 0
		n.Reports[group] = report
	}
}

// merge adds a later notice.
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

// listPlainHints returns what earlier releases get in place of the notice.
func (n *notice) listPlainHints() (payloads []string) {
	if n.hasWork() {
		payloads = append(payloads, eventsHint+n.Stream)
	}
	if n.IsBusy {
		payloads = append(payloads, stagedHint+n.Stream)
	}
	return payloads
}

// listPayloads returns what to send. A notice that is too long becomes several that are less exact.
func (n *notice) listPayloads() []string {
	if n.Stream == probeStream {
		return n.listPlainHints() // so that the sender hears it, too
	}
	whole := n.encode()
	if len(whole) <= maxPayloadBytes {
		return append([]string{whole}, n.listPlainHints()...)
	}
	var payloads []string
	for group, report := range n.Reports {
		part := notice{Stream: n.Stream, From: n.From, Reports: map[string]rotation.Report{group: report}}
		payloads = append(payloads, part.encode())
	}
	short := notice{
		Stream: n.Stream, From: n.From, Ticket: n.Ticket, Untyped: n.countNew(nil), WakesAll: n.WakesAll || len(n.Due) > 0, IsBusy: n.IsBusy,
	}
	payloads = append(payloads, short.encode())
	return append(payloads, n.listPlainHints()...)
}

func (n *notice) encode() string { return noticePrefix + encodeJSON(n) }
