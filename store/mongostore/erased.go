package mongostore

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// ReadErased implements [rheo.ErasedReader]. Erased events remain in the log without a payload, hidden from
// ordinary reads. Copies and exports include them so that their IDs cannot be appended to the target either.
func (s *Store) ReadErased(ctx context.Context, r store.ReadRequest) (erased []rheo.Event, err error) {
	m := s.mongo
	if ctx, err = m.begin(ctx); err != nil {
		return nil, err
	}
	found, err := m.findStream(ctx, r.Stream)
	if err != nil {
		return nil, err
	}
	if err := found.checkPartition(r.Partition); err != nil {
		return nil, err
	}
	const step = 2000 // bounds memory, since the events that aren't erased may be large
	last := r.After + int64(r.Limit)
	for first := max(r.After+1, found.first(r.Partition)); first <= last && found.erasedAt.Load() != 0; first += step {
		wanted := eventRange{r.Partition, first, min(first+step-1, last)}
		filter, _ := found.selectRanges([]eventRange{wanted})
		commits, err := m.findCommitsWhere(ctx, filter, options.Find())
		if err != nil {
			return nil, err
		}
		for _, c := range newLoadedCommits(commits)[partitionName{found.log, r.Partition}] {
			for sequence := max(wanted.from, c.First); sequence <= min(wanted.to, c.Last); sequence++ {
				if !c.hasEvent(sequence) {
					erased = append(erased, c.eventAt(sequence))
				}
			}
		}
	}
	return erased, nil
}
