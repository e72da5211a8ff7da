package rheo

import "github.com/rheo-go/rheo/store"

// pageSize chooses how many events to ask the store for. A page ends at [store.MaxPageBytes] anyway, but a database may send the rest in vain.
// So the first page is short, and each later one fits the size of the events before it.
type pageSize struct{ count, most int }

const (
	firstPageSize      = 64
	firstExactPageSize = 16
	maxPageSize        = 500
	// maxPageSizeByTime is larger, because such a page reads at least one block of events in each partition.
	maxPageSizeByTime = 4000
)

func newPageSize(most int) pageSize { return pageSize{count: firstPageSize, most: most} }

// newExactPageSize is for pages that a store cannot end early. So the first one is even shorter.
func newExactPageSize(most int) pageSize { return pageSize{count: firstExactPageSize, most: most} }

// adaptTo chooses the size of the page after this one.
func (p *pageSize) adaptTo(page []Event) {
	bytes := 0
	for i := range page {
		bytes += sizeOf(&page[i])
	}
	p.adaptToBytes(len(page), bytes)
}

// adaptToBytes chooses the size of the page after one with so many events and bytes. It has at least two events, because Tail reads one of
// them twice.
func (p *pageSize) adaptToBytes(events, bytes int) {
	if events > 0 {
		mean := bytes/events + 1
		p.count = max(2, min(p.most, 8*p.count, store.MaxPageBytes/mean+1))
	}
}

// cutPage ends a page after limit events, or with the event that reaches [store.MaxPageBytes] unless that is the first one. It reports whether
// the page is full.
func cutPage(events []Event, limit int) (page []Event, isFull bool) {
	bytes := 0
	for i := range events {
		bytes += sizeOf(&events[i])
		if i+1 == limit || i > 0 && bytes >= store.MaxPageBytes {
			clear(events[i+1:]) // the array would keep their payloads
			return events[:i+1], true
		}
	}
	return events, false
}
