package storetest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// crowdSize stays above ledger.FewDelayed, the threshold for moving waiting events, even with one event in flight.
const crowdSize = ledger.FewDelayed + 2

// crowdedStore starts each partition with a crowd: events that are delayed for a year in every group. It hides them by
// subtracting them from all sequences and counts, so that a case runs unchanged even though its event 1 is the store's
// event 67.
//
// The methods for groups are in crowded_groups.go.
type crowdedStore struct{ rheo.Store }

type crowdedScheduler struct {
	crowdedStore
	rheo.Scheduler
}

func addCrowd(s rheo.Store) rheo.Store {
	if scheduler, ok := s.(rheo.Scheduler); ok {
		return crowdedScheduler{crowdedStore{s}, scheduler}
	}
	return crowdedStore{s}
}

func withoutCrowd(s rheo.Store) rheo.Store {
	switch s := s.(type) {
	case crowdedStore:
		return s.Store
	case crowdedScheduler:
		return s.Store
	}
	return s
}

type crowdedTx struct{ rheo.Tx }

func (t crowdedTx) Bind(s rheo.Store) (rheo.Store, error) {
	bound, err := t.Tx.Bind(withoutCrowd(s))
	if err != nil {
		return nil, err
	}
	return addCrowd(bound), nil
}

// shift converts a sequence as the case sees it into the store's sequence.
func shift(sequence int64) int64 { return min(sequence, math.MaxInt64-crowdSize) + crowdSize }

func shiftAll(sequences []int64) []int64 {
	shifted := make([]int64, len(sequences))
	for i, sequence := range sequences {
		shifted[i] = shift(sequence)
	}
	return shifted
}

func shiftRanges(ranges map[int][]store.Range) map[int][]store.Range {
	shifted := make(map[int][]store.Range, len(ranges))
	for partition := range ranges {
		for _, r := range ranges[partition] {
			shifted[partition] = append(shifted[partition], store.Range{From: shift(max(r.From, 1)), To: shift(r.To)})
		}
	}
	return shifted
}

func unshiftEvents(events []rheo.Event) []rheo.Event {
	for i := range events {
		if events[i].Sequence > 0 {
			events[i].Sequence -= crowdSize
		}
	}
	return events
}

func (c crowdedStore) Close() error {
	if closer, ok := c.Store.(io.Closer); ok {
		return closer.Close()
	}
	return nil
}

func (c crowdedStore) OnDrop(report func(context.Context, store.DroppedEvent)) {
	if notifier, ok := c.Store.(store.DropNotifier); ok {
		notifier.OnDrop(report)
	}
}

// findStream returns the underlying store's StreamInfo, without subtracting the hidden events.
func (c crowdedStore) findStream(ctx context.Context, name string) (rheo.StreamInfo, error) {
	infos, err := c.Store.Streams(ctx, name)
	if err != nil || len(infos) == 0 {
		return rheo.StreamInfo{}, cmp.Or(err, storeparts.ErrNoStream)
	}
	return infos[0], nil
}

func (c crowdedStore) EnsureStream(ctx context.Context, name string, config rheo.StreamConfig) error {
	if err := c.Store.EnsureStream(ctx, name, config); err != nil {
		return err
	}
	info, err := c.findStream(ctx, name)
	if err != nil || info.Last[0] > 0 {
		return err
	}
	var crowd []rheo.Event
	for partition := range info.Last {
		for i := range crowdSize {
			e := newEvent(fmt.Sprint("crowd ", i))
			e.Stream = name
			e.Partition = partition
			e.Timestamp = time.Unix(1, 0).UTC()
			crowd = append(crowd, e)
		}
	}
	_, _, err = c.Store.Append(ctx, store.AppendRequest{Stream: name}, crowd)
	return err
}

func (c crowdedStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	infos, err := c.Store.Streams(ctx, names...)
	for i := range infos {
		info := &infos[i]
		for p := range info.Last {
			info.Events -= max(shift(1)-info.First[p], 0)
			info.First[p] = max(info.First[p]-crowdSize, 1)
			info.Last[p] -= crowdSize
		}
	}
	return infos, err
}

func (c crowdedStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) ([]rheo.Event, int, error) {
	expected := r.Expected
	r.Expected = make(map[int]int64, len(expected))
	for partition, last := range expected {
		r.Expected[partition] = shift(last)
	}
	stored, duplicates, err := c.Store.Append(ctx, r, events)
	return unshiftEvents(stored), duplicates, err
}

func (c crowdedStore) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	r.After = shift(r.After)
	events, err := c.Store.Read(ctx, r)
	return unshiftEvents(events), err
}

func (c crowdedStore) ReadErased(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	r.After = shift(r.After)
	events, err := c.Store.(rheo.ErasedReader).ReadErased(ctx, r)
	return unshiftEvents(events), err
}

func (c crowdedStore) Query(ctx context.Context, r store.QueryRequest) ([]rheo.Event, bool, error) {
	r.Where = append(slices.Clone(r.Where), store.Predicate{Field: "sequence", Op: ">", Values: []any{json.Number("0")}})
	for i, p := range r.Where {
		if p.Field != "sequence" {
			continue
		}
		r.Where[i].Values = nil
		for _, value := range p.Values {
			sequence, err := value.(json.Number).Int64()
			if err != nil {
				return nil, false, err
			}
			r.Where[i].Values = append(r.Where[i].Values, json.Number(strconv.FormatInt(shift(sequence), 10)))
		}
	}
	if r.AfterSequence > 0 {
		r.AfterSequence = shift(r.AfterSequence)
	}
	events, more, err := c.Store.Query(ctx, r)
	return unshiftEvents(events), more, err
}

// Trim removes the crowd from the log first, so that it counts toward neither the limit nor the result. The groups
// retain copies of the crowd's events, because those are still pending.
func (c crowdedStore) Trim(ctx context.Context, r store.TrimRequest) (int64, error) {
	crowd := r
	crowd.Through = slices.Repeat([]int64{crowdSize}, len(r.Through))
	crowd.Limit = math.MaxInt32
	if _, err := c.Store.Trim(ctx, crowd); err != nil {
		return 0, err
	}
	r.Through = shiftAll(r.Through)
	return c.Store.Trim(ctx, r)
}

func (c crowdedStore) Erase(ctx context.Context, r store.EraseRequest) (int64, error) {
	r.Ranges = shiftRanges(r.Ranges)
	return c.Store.Erase(ctx, r)
}

func (c crowdedScheduler) FindIDs(ctx context.Context, stream string, ids map[int][]string) ([]rheo.Event, error) {
	events, err := c.Scheduler.FindIDs(ctx, stream, ids)
	return unshiftEvents(events), err
}
