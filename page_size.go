package rheo

import "github.com/rheo-go/rheo/store"

// pageSize decides how many events to request at a time. Pages are cut off at [store.MaxPageBytes], but the database
// may still transfer the excess, so we start small and size each page by the average event in the previous one.
type pageSize struct{ count, most int }

const (
	firstPageSize      = 64
	firstExactPageSize = 16
	maxPageSize        = 500
	// maxPageSizeByTime is larger, because a page sorted by time reads at least one block from every partition.
	maxPageSizeByTime = 4000
)

func newPageSize(most int) pageSize { return pageSize{count: firstPageSize, most: most} }

// newExactPageSize starts with a smaller page, for reads in which the store must return every requested event, however
// large.
func newExactPageSize(most int) pageSize { return pageSize{count: firstExactPageSize, most: most} }

func (p *pageSize) adaptTo(page []Event) {
	bytes := 0
	for i := range page {
		bytes += sizeOf(&page[i])
	}
	p.adaptToBytes(len(page), bytes)
}

// adaptToBytes sizes the next page from the totals of the previous one. The minimum is two events, because Tail rereads
// one event on each page and would otherwise never advance.
func (p *pageSize) adaptToBytes(events, bytes int) {
	if events > 0 {
		mean := bytes/events + 1
		p.count = max(2, min(p.most, 8*p.count, store.MaxPageBytes/mean+1))
	}
}

// cutPage truncates events to limit, or after the event that reaches [store.MaxPageBytes]. The byte limit never cuts a
// page to fewer than two events.
func cutPage(events []Event, limit int) (page []Event, isFull bool) {
	bytes := 0
	for i := range events {
		bytes += sizeOf(&events[i])
		if i+1 == limit || i > 0 && bytes >= store.MaxPageBytes {
			clear(events[i+1:]) // let the dropped payloads be garbage collected
			return events[:i+1], true
		}
	}
	return events, false
}
