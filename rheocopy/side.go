package rheocopy

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/store"
)

// This file has the operations that the source, the target and the journal share: reading events in pages of bounded
// size, finding IDs, and computing digests to detect changes.

// side is a stream in a particular store.
type side struct {
	store     rheo.Store
	scheduler rheo.Scheduler // nil if the store can't schedule events
	name      string
	client    *rheo.Client
	stream    *rheo.Stream
	counter   *countingStore // the wrapped store that client uses
	logger    *slog.Logger
	pageSize  int
	hasWarned bool // we have logged that the store cannot list erased events

	leftPaused []string // see pauseGroups
}

// countingStore counts the duplicates that appends report. Wrapping the store also hides store.DropNotifier, so that
// our private client doesn't take those notifications away from the user's client.
type countingStore struct {
	rheo.Store
	rheo.Scheduler
	duplicates int64
}

func (s *countingStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) ([]rheo.Event, int, error) {
	stored, duplicates, err := s.Store.Append(ctx, r, events)
	s.duplicates += int64(duplicates)
	return stored, duplicates, err
}

// OpenLog implements [rheo.Searcher], so that the wrapper doesn't hide the store's faster searches.
func (s *countingStore) OpenLog(ctx context.Context, stream string) (rheo.SearchLog, error) {
	searcher, ok := wrapped.As[rheo.Searcher](s.Store)
	if !ok {
		return nil, rheo.ErrUnsupported
	}
	return searcher.OpenLog(ctx, stream)
}

// MaxPayload is the size of the largest payload that [Import] accepts, which is also the largest that any client
// can append.
const MaxPayload = 1 << 30

// A page is limited to pageEvents events and roughly pageBytes bytes.
const (
	pageEvents = 1000
	pageBytes  = 4 << 20
)

func newSide(s rheo.Store, name string, logger *slog.Logger) *side {
	scheduler, _ := wrapped.As[rheo.Scheduler](s)
	counter := &countingStore{Store: s, Scheduler: scheduler}
	client := rheo.New(counter, &rheo.Options{Logger: logger, MaxPayload: MaxPayload})
	return &side{
		store: s, scheduler: scheduler, name: name, client: client, stream: client.Stream(name), counter: counter, logger: logger, pageSize: 16,
	}
}

func (s *side) readInfo(ctx context.Context) (rheo.StreamInfo, error) {
	infos, err := s.store.Streams(ctx, s.name)
	if err != nil || len(infos) == 0 {
		return rheo.StreamInfo{}, cmp.Or(err, storeparts.ErrNoStream)
	}
	infos[0].ID = cmp.Or(infos[0].ID, infos[0].CreatedAt.String())
	return infos[0], nil
}

// readPage returns a partition's next events with after < sequence <= through, including retained copies. It adapts the
// page size to the size of the events.
func (s *side) readPage(ctx context.Context, partition int, after, through int64) ([]rheo.Event, error) {
	if after >= through {
		return nil, nil
	}
	limit := int(min(int64(s.pageSize), through-after))
	page, err := s.store.Read(ctx, store.ReadRequest{Stream: s.name, Partition: partition, After: after, Limit: limit})
	size := 1
	for i := range page {
		size += len(page[i].Payload)
	}
	if len(page) > 0 {
		s.pageSize = min(pageEvents, 4*s.pageSize, pageBytes/(size/len(page)+1)+1)
	}
	return slices.DeleteFunc(page, func(e rheo.Event) bool { return e.Sequence > through }), err
}

// readPages passes all events with after < sequence <= through to use, which may modify the pages.
func (s *side) readPages(ctx context.Context, partition int, after, through int64, use func([]rheo.Event) error) error {
	for {
		page, err := s.readPage(ctx, partition, after, through)
		if err != nil || len(page) == 0 {
			return err
		}
		after = page[len(page)-1].Sequence
		if err := use(page); err != nil {
			return err
		}
	}
}

// findIDs returns the stream's events, including retained copies, that share an ID with one of events and match where.
func (s *side) findIDs(ctx context.Context, events []rheo.Event, where ...rheo.Condition) ([]rheo.Event, error) {
	filter := rheo.Filter{IDs: listIDs(events), Where: where}
	inLog, err := rheo.Collect(s.stream.Query(ctx, filter, nil))
	if err != nil {
		return nil, err
	}
	kept, err := rheo.Collect(s.stream.KeptEvents(ctx, filter))
	return append(inLog, kept...), err
}

func listIDs(events []rheo.Event) []string {
	ids := make([]string, len(events))
	for i := range events {
		ids[i] = events[i].ID
	}
	return ids
}

// listPartitions returns one block per partition, covering all of its events.
func listPartitions(info *rheo.StreamInfo) []store.Block {
	blocks := make([]store.Block, len(info.Last))
	for p := range blocks {
		blocks[p] = store.Block{Partition: p, First: info.First[p], Last: info.Last[p]}
	}
	return blocks
}

// readErased passes the erased events in the blocks to use. If the store cannot list them, it only logs a warning.
func (s *side) readErased(ctx context.Context, blocks []store.Block, use func([]rheo.Event) error) error {
	const window = 50_000
	reader, ok := wrapped.As[rheo.ErasedReader](s.store)
	for _, b := range blocks {
		for after := b.First - 1; ok && after < b.Last; after += window {
			erased, err := reader.ReadErased(ctx, store.ReadRequest{Stream: s.name, Partition: b.Partition, After: after, Limit: int(min(window, b.Last-after))})
			ok = !errors.Is(err, rheo.ErrUnsupported)
			if ok && err != nil {
				return err
			}
			for page := range slices.Chunk(erased, pageEvents) {
				if err := use(page); err != nil {
					return err
				}
			}
		}
	}
	if !ok && !s.hasWarned {
		s.hasWarned = true
		s.logger.WarnContext(ctx, "the store cannot list erased events, so their IDs are left out; erase the same people in the new stream", "stream", s.name)
	}
	return nil
}

func (s *side) readScheduled(ctx context.Context, filter rheo.Filter, use func([]rheo.ScheduledEvent) error) error {
	if s.scheduler == nil {
		return nil
	}
	var page []rheo.ScheduledEvent
	size := 0
	for e, err := range s.stream.Scheduled(ctx, filter) {
		if errors.Is(err, rheo.ErrUnsupported) {
			return nil
		}
		if err != nil {
			return err
		}
		page = append(page, e)
		size += len(e.Payload)
		if len(page) == pageEvents || size >= pageBytes {
			if err := use(page); err != nil {
				return err
			}
			page = nil
			size = 0
		}
	}
	if len(page) == 0 {
		return nil
	}
	return use(page)
}

func (s *side) scheduleEvents(ctx context.Context, events []rheo.ScheduledEvent, result *Result) error {
	if s.scheduler == nil {
		return fmt.Errorf("%w: there are scheduled events, and the new store cannot keep them", rheo.ErrUnsupported)
	}
	_, err := s.stream.Schedule(ctx, events...)
	if err == nil {
		result.Scheduled += int64(len(events))
	}
	return err
}

// readGroups returns the stream's groups, except those that protectSource created.
func (s *side) readGroups(ctx context.Context) ([]rheo.GroupInfo, error) {
	groups, err := s.store.Groups(ctx, s.name)
	return slices.DeleteFunc(groups, func(g rheo.GroupInfo) bool { return strings.HasPrefix(g.Name, namePrefix) && g.Paused == protectReason }), err
}

// digest is an order-independent hash of a set, computed as the sum of its elements' hashes.
type digest uint64

func (d *digest) add(parts ...string) {
	hash := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	*d += digest(binary.BigEndian.Uint64(hash[:]))
}

func (d *digest) addGroups(groups []rheo.GroupInfo) {
	for i := range groups {
		g := &groups[i]
		config, _ := json.Marshal(g.Config) // can't fail, since it was decoded from JSON
		d.add(g.Name, g.ID, string(config), strconv.FormatInt(g.DeadLetters, 10), strconv.FormatBool(g.Paused != "" && g.PausedUntil.IsZero()))
		for _, p := range g.Partitions {
			d.add(g.Name, fmt.Sprint(p.Partition, p.Frontier, p.Unfinished))
		}
	}
}

func (d *digest) addScheduled(e *rheo.ScheduledEvent) {
	d.add(e.ID, e.Key, e.Name, e.Type, strconv.FormatInt(e.At.UnixMicro(), 10))
}

func (s *side) digestErased(ctx context.Context, info *rheo.StreamInfo) (d digest, err error) {
	err = s.readErased(ctx, listPartitions(info), func(page []rheo.Event) error {
		for i := range page {
			d.add(strconv.Itoa(page[i].Partition), page[i].ID)
		}
		return nil
	})
	return d, err
}

// digestProgress returns a non-zero digest that changes when a consumer finishes an event or an event is scheduled.
func (s *side) digestProgress(ctx context.Context) (digest, error) {
	groups, err := s.readGroups(ctx)
	if err != nil {
		return 0, err
	}
	d, err := s.digestScheduled(ctx)
	d.addGroups(groups)
	return d | 1, err
}

func (s *side) digestScheduled(ctx context.Context) (d digest, err error) {
	err = s.readScheduled(ctx, rheo.Filter{}, func(page []rheo.ScheduledEvent) error {
		for i := range page {
			d.addScheduled(&page[i])
		}
		return nil
	})
	return d, err
}

// state is a snapshot of the source. Copy takes one before and after its work, to detect that the source is still in
// use.
type state struct {
	stream rheo.StreamInfo
	groups []rheo.GroupInfo
	jobs   *endedJobs
	erased digest
	digest digest // covers the fields above and the scheduled events
}

func (s *side) readState(ctx context.Context) (st state, err error) {
	if st.stream, err = s.readInfo(ctx); err != nil {
		return st, err
	}
	if st.groups, err = s.readGroups(ctx); err != nil {
		return st, err
	}
	if st.jobs, err = s.readEndedJobs(ctx, &st.stream, st.groups); err != nil {
		return st, err
	}
	if st.erased, err = s.digestErased(ctx, &st.stream); err != nil {
		return st, err
	}
	st.digest, err = s.digestScheduled(ctx)
	st.digest.add(fmt.Sprint(st.stream.ID, st.stream.Config, st.stream.Last, st.erased, st.jobs.digest))
	st.digest.addGroups(st.groups)
	return st, err
}
