package storeparts

import (
	"iter"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// A group with a filter receives only some events. The store tests new events against the filter before it locks the
// ledger, and passes the result to the claim as a selection, such as "of 101..200, only 105 and 150..152". The claim
// then leases those four events, and moves the cursor past the other 96 without leasing them.

// MaxSelected limits how many events per partition a fetch checks against the group's filter, so that it returns
// promptly.
const MaxSelected = 10_000

// NewSelection returns the result of filtering the events with after < sequence <= through, given the matching
// sequence numbers in ascending order.
func NewSelection(after, through int64, sequences []int64) *ledger.Selection {
	s := &ledger.Selection{After: after, Through: through}
	for _, sequence := range sequences {
		s.Ranges = ledger.ExtendRanges(s.Ranges, sequence)
	}
	return s
}

// Select tests the events with after < sequence <= through against a filter, and stops once it has found the wanted
// number of matches.
func Select(where []store.Predicate, after, through int64, wanted int, events iter.Seq2[*rheo.Event, error]) (*ledger.Selection, error) {
	var selected []int64
	for e, err := range events {
		if err != nil {
			return nil, err
		}
		if e.Payload == nil || !storequery.Match(where, e) {
			continue
		}
		selected = append(selected, e.Sequence)
		if len(selected) >= wanted {
			through = e.Sequence
			break
		}
	}
	return NewSelection(after, through, selected), nil
}

// HasFilter reports whether the group has a filter.
func (f *Fetch) HasFilter() bool { return len(f.request.Where) > 0 }
