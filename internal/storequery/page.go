package storequery

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/store"
)

// For a query by time, a store may have to scan events in a different order from the result's. Page keeps only the
// events that sort first, so finding the first 100 of a million needs only about 200 in memory.

// PageSize counts a page's events and bytes, to tell when it has reached [store.MaxPageBytes]. The zero value is an
// empty page.
type PageSize struct{ events, bytes int }

// Add counts an event.
func (s *PageSize) Add(e *rheo.Event) {
	s.events++
	s.bytes += EventBytes(e)
}

// IsFull reports whether the page must end.
func (s *PageSize) IsFull() bool { return s.events > 1 && s.bytes >= store.MaxPageBytes }

// Page collects one page of query results, up to its event and byte limits. For a query by time, you can add events
// in any order, and the page periodically drops all but those that sort first. For other queries, add them in
// result order.
type Page struct {
	plan   *QueryPlan
	events []rheo.Event
	bytes  int
	more   bool
	last   *rheo.Event // the last event on the page, once the page has been cut
}

// NewPage returns an empty page for the query.
func (q *QueryPlan) NewPage() *Page { return &Page{plan: q} }

// Len returns the number of events currently on the page.
func (p *Page) Len() int { return len(p.events) }

// Wants reports whether an event matches the conditions and may belong on the page. It fails only if ctx is done.
func (p *Page) Wants(ctx context.Context, e *rheo.Event) (bool, error) {
	if p.plan.Request.ByTime && (!p.plan.FollowsPageBefore(e) || p.EndsBefore(e)) {
		return false, nil
	}
	if e.Payload == nil || p.IsComplete() {
		return false, nil
	}
	return match.Check(ctx, p.plan.Request.Where, (*match.Event)(e))
}

// EndsBefore reports whether, in a query by time, the event sorts after the end of a full page.
func (p *Page) EndsBefore(e *rheo.Event) bool {
	return p.last != nil && p.plan.CompareByTime(p.last, e) < 0
}

// Add adds an event that Wants has accepted. It does not copy the payload or metadata, so do not reuse their memory.
func (p *Page) Add(e rheo.Event) {
	p.events = append(p.events, e)
	p.bytes += EventBytes(&e)
	slack := 1
	if p.plan.Request.ByTime {
		slack = 2 // let the page grow to twice its limits, so that we rarely have to sort
	}
	if len(p.events) > slack*p.plan.Request.Limit || p.bytes >= slack*store.MaxPageBytes {
		p.cut()
	}
}

// IsComplete reports whether you can stop adding events, assuming that they arrive in result order. It is always
// false for a query by time, where a later event may still belong on the page; see [Page.HasMore].
func (p *Page) IsComplete() bool { return p.more && !p.plan.Request.ByTime }

// HasMore reports whether the page is full. If you are adding the events of a query by time in order, you can then
// stop.
func (p *Page) HasMore() bool {
	if len(p.events) > p.plan.Request.Limit || p.bytes >= store.MaxPageBytes {
		p.cut()
	}
	return p.more
}

// Finish returns the results of [rheo.Store.Query].
func (p *Page) Finish() (events []rheo.Event, more bool) {
	p.cut()
	return p.events, p.more
}

func (p *Page) cut() {
	if p.plan.Request.ByTime {
		slices.SortFunc(p.events, func(a, b rheo.Event) int { return p.plan.CompareByTime(&a, &b) })
	}
	var size PageSize
	for size.events < min(len(p.events), p.plan.Request.Limit) && !size.IsFull() {
		size.Add(&p.events[size.events])
	}
	if size.events == len(p.events) && !size.IsFull() {
		return
	}
	clear(p.events[size.events:])
	p.events = p.events[:size.events]
	p.bytes = size.bytes
	p.more = true
	if size.events > 0 {
		last := p.events[size.events-1]
		p.last = &last
	}
}
