package mongostore

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// ReadErased implements [rheo.ErasedReader].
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
	wanted := eventRange{r.Partition, max(r.After+1, found.first(r.Partition)), r.After + int64(r.Limit)}
	if found.erasedAt.Load() == 0 || wanted.from > wanted.to {
		return nil, nil
	}
	filter, _ := found.selectRanges([]eventRange{wanted})
	commits, err := m.findCommitsWhere(ctx, filter, options.Find())
	if err != nil {
		return nil, err
	}
	loaded := newLoadedCommits(commits)
	for sequence := wanted.from; sequence <= wanted.to; sequence++ {
		if e := loaded.findEvent(found, r.Partition, sequence); e.ID != "" && e.Payload == nil {
			erased = append(erased, e)
		}
	}
	return erased, nil
}
