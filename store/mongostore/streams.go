package mongostore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// A stream is one document with its configuration and the first sequence of each partition. Its last sequences are not
// in there, because each append would have to change them: they follow from the log. A process remembers both ends, and
// corrects them whenever a command tells it more.

type streamDocument struct {
	Name       string `bson:"_id"`
	Log        string `bson:"log,omitempty"` // see stream.log; if it is empty, it is the name
	Partitions int    `bson:"partitions"`
	Config     string `bson:"config,omitempty"`   // see stream_config.go
	Settings   string `bson:"settings,omitempty"` // see stream_config.go
	CreatedAt  int64  `bson:"created_at"`         // Unix microseconds
	// First has the sequence of the first event of the partitions that have lost some by Trim.
	First    map[string]int64 `bson:"first,omitempty"`
	ErasedAt int64            `bson:"erased_at,omitempty"` // when Erase was last called, in Unix microseconds
	// Fence is a random text, and IsReopening is false if a trim has set it; see trim_fence.go.
	Fence       string `bson:"fence,omitempty"`
	IsReopening bool   `bson:"reopening,omitempty"`
}

// first returns the sequence of the first event of a partition.
func (d *streamDocument) first(partition int) int64 { return max(d.First[strconv.Itoa(partition)], 1) }

// selectStream returns a filter for the document of a stream. It does not select another stream that has got the name later.
func selectStream(name, log string) bson.D {
	if log == name {
		return bson.D{{Key: "_id", Value: name}, {Key: "log", Value: nil}}
	}
	return bson.D{{Key: "_id", Value: name}, {Key: "log", Value: log}}
}

// stream is what this process knows about a stream.
type stream struct {
	name string
	// log is the value of the field stream in the documents of the log. It begins with the name. If a stream with the same name was deleted
	// before, a line feed and a random text follow, so that nobody mistakes the events of one stream for those of the other.
	log       string
	identity  string
	config    atomic.Pointer[streamConfig]
	createdAt time.Time
	readAt    atomic.Int64 // when the document was read, in Unix nanoseconds
	// appends has a queue for each partition, so that a transaction that blocks one does not hold up the others. The last queue is for
	// appends to several partitions.
	appends []storekit.Combiner[*appendCall]
	// txLasts has where each partition ended when a transaction looked last. It may include events that were rolled back.
	txLasts []atomic.Int64
	// overtakers has by how many commits others have overtaken the last append of this process to each partition; see append_merge.go.
	overtakers []atomic.Int64

	// firsts and lasts have the sequences of the first and the last event that we know of in each partition. Others may have removed events
	// or added some.
	firsts, lasts []atomic.Int64
	// trims counts how often firsts has changed.
	trims atomic.Int64
	// lastsReadAt is the time when all of lasts were read, in Unix nanoseconds. It is 0 if they never were.
	lastsReadAt atomic.Int64
	erasedAt    atomic.Int64 // as in the document
	commits     *commitCache
	lastKept    atomic.Pointer[keptCommit] // after which findSomeKept continues
}

func (m *mongoStore) newStream(d *streamDocument) *stream {
	s := &stream{
		name: d.Name, log: cmp.Or(d.Log, d.Name), createdAt: time.UnixMicro(d.CreatedAt).UTC(),
		firsts: make([]atomic.Int64, d.Partitions), lasts: make([]atomic.Int64, d.Partitions), commits: &m.commits,
	}
	s.identity = storekit.Identity(s.createdAt, s.log)
	for p := range s.firsts {
		s.firsts[p].Store(1)
	}
	s.appends = make([]storekit.Combiner[*appendCall], d.Partitions+1)
	s.txLasts = make([]atomic.Int64, d.Partitions)
	s.overtakers = make([]atomic.Int64, d.Partitions)
	run := func(ctx context.Context, calls []*appendCall) error {
		return m.runAppends(ctx, s, calls, store.AppendRequest{})
	}
	for i := range s.appends {
		s.appends[i].Life = &m.life
		s.appends[i].Run = run
	}
	return s
}

// applyDocument takes over what the document of the stream says.
func (s *stream) applyDocument(d *streamDocument) error {
	config, err := d.decodeConfig()
	if err != nil {
		return fmt.Errorf("stream %q: %w", d.Name, err)
	}
	s.config.Store(config)
	for p := range s.firsts {
		first := d.first(p)
		if first < s.first(p) { // the database has gone back in time
			s.firsts[p].Store(first)
			s.trims.Add(1)
			s.forgetLog()
		}
		if s.raiseFirst(p, first) {
			s.raiseLast(p, first-1)
		}
	}
	s.noteErased(d.ErasedAt)
	s.readAt.Store(time.Now().UnixNano())
	return nil
}

// raiseFirst notes that the partition has no event before this sequence, and reports whether that is new.
func (s *stream) raiseFirst(partition int, first int64) bool {
	isRaised := raiseTo(&s.firsts[partition], first)
	if isRaised {
		s.trims.Add(1)
	}
	return isRaised
}

// noteErased removes the events of the stream from the cache if some were erased since it was last called.
func (s *stream) noteErased(at int64) {
	if raiseTo(&s.erasedAt, at) {
		s.commits.removeStream(s.log)
	}
}

// raiseTo sets a number unless it is higher already, and reports whether it has changed.
func raiseTo(number *atomic.Int64, to int64) bool {
	for known := number.Load(); known < to; known = number.Load() {
		if number.CompareAndSwap(known, to) {
			return true
		}
	}
	return false
}

// copyForTx returns a copy for use in a transaction. A transaction reads its own changes, and others must not see them before it
// commits. So it must not change what the process knows about the stream.
func (s *stream) copyForTx() *stream {
	c := &stream{
		name: s.name, log: s.log, identity: s.identity, createdAt: s.createdAt, commits: new(commitCache), overtakers: s.overtakers,
		firsts: make([]atomic.Int64, len(s.firsts)), lasts: make([]atomic.Int64, len(s.lasts)),
	}
	for p := range s.lasts {
		c.firsts[p].Store(s.first(p))
		c.lasts[p].Store(max(s.last(p), s.txLasts[p].Load()))
	}
	return c
}

// checkPartition returns an error if the stream does not have the partition. Then there was another stream with the same name, and the
// caller still remembers how many partitions it had.
func (s *stream) checkPartition(partition int) error {
	if partition >= len(s.lasts) {
		return storekit.ErrNoStream
	}
	return nil
}

// first returns the sequence of the first event that the partition has, as far as we know.
func (s *stream) first(partition int) int64 { return s.firsts[partition].Load() }

// last returns the sequence of the last event that we know of.
func (s *stream) last(partition int) int64 { return s.lasts[partition].Load() }

// raiseLast notes that the partition has had an event with this sequence.
func (s *stream) raiseLast(partition int, sequence int64) { raiseTo(&s.lasts[partition], sequence) }

// forgetLog drops what we know about the log of the stream, because it has been replaced, for example by a backup.
func (s *stream) forgetLog() {
	for p := range s.lasts {
		s.lasts[p].Store(0)
	}
	s.lastsReadAt.Store(0)
	s.commits.removeStream(s.log)
}

// stream returns a stream. It rarely asks the database. If another process has deleted the stream, the caller notices that by
// [closedLast], or because a ledger is missing.
func (m *mongoStore) stream(ctx context.Context, name string) (*stream, error) {
	const maxAge = closedFor / 2
	if known, ok := m.streams.Load(name); ok && time.Now().UnixNano()-known.(*stream).readAt.Load() < int64(maxAge) {
		return known.(*stream), nil
	}
	return m.findStream(ctx, name)
}

// findStream reads a stream from the database.
func (m *mongoStore) findStream(ctx context.Context, name string) (*stream, error) {
	d, err := m.findStreamDocument(ctx, name)
	if err != nil {
		return nil, err
	}
	return m.cacheStream(d)
}

func (m *mongoStore) findStreamDocument(ctx context.Context, name string) (*streamDocument, error) {
	var d streamDocument
	err := m.collections.streams.FindOne(ctx, bson.D{{Key: "_id", Value: name}}).Decode(&d)
	if errors.Is(err, mongo.ErrNoDocuments) {
		return nil, m.forgetStream(name)
	}
	if err != nil {
		return nil, m.readError(ctx, err)
	}
	return &d, nil
}

// findSameStream returns an error if the stream has another ID than the caller relies on. It never reads in a transaction.
func (m *mongoStore) findSameStream(ctx context.Context, name, id string) (*stream, error) {
	s, err := m.findStream(mongo.NewSessionContext(ctx, nil), name)
	if err != nil {
		return nil, err
	}
	return s, storekit.CheckStreamID(id, s.identity)
}

// isOther reports whether a commit with this field born may belong to another stream. If all documents were removed without Rheo, a new
// stream gets the log of the old one.
func (s *stream) isOther(born int64) bool { return born != 0 && born != s.createdAt.UnixMicro() }

// cacheStream returns the stream of a document.
func (m *mongoStore) cacheStream(d *streamDocument) (*stream, error) {
	s := m.newStream(d)
	if found, _ := m.streams.LoadOrStore(d.Name, s); found.(*stream).identity == s.identity {
		s = found.(*stream)
	} else { // the other one was deleted, or its documents were
		m.streams.Store(d.Name, s)
		m.commits.removeStream(s.log)
	}
	err := s.applyDocument(d)
	return s, err
}

// EnsureStream implements [rheo.Store].
func (m *mongoStore) EnsureStream(ctx context.Context, name string, wanted rheo.StreamConfig) error {
	ctx, err := m.begin(ctx)
	if err != nil {
		return err
	}
	var delay backoff
	for {
		s, err := m.findStream(ctx, name)
		if errors.Is(err, storekit.ErrNoStream) {
			return m.createStream(ctx, name, wanted)
		}
		if err != nil {
			return err
		}
		if done, err := m.changeStream(ctx, s, wanted); done || err != nil {
			return err
		}
		if err := delay.wait(ctx); err != nil {
			return err
		}
	}
}

// createStream creates a stream. If another process creates it at the same time, it compares the configurations.
func (m *mongoStore) createStream(ctx context.Context, name string, wanted rheo.StreamConfig) error {
	config, err := settings.NewStream(ctx, wanted)
	if err != nil {
		return err
	}
	if err := m.settings.Run(ctx); err != nil {
		return err
	}
	now, err := m.now(ctx)
	if err != nil {
		return err
	}
	d := streamDocument{Name: name, Partitions: config.Partitions, Settings: config.Document(), CreatedAt: now.UnixMicro()}
	d.Config, err = settings.KeepUnknown("", basicConfigOf(&config))
	if err != nil {
		return err
	}
	if d.Log, err = m.chooseLog(ctx, name); err != nil {
		return err
	}
	_, err = m.collections.streams.InsertOne(ctx, d)
	switch {
	case onlyDuplicates(err):
		return m.EnsureStream(ctx, name, wanted)
	case err != nil:
		return m.writeError(ctx, err)
	}
	_, err = m.cacheStream(&d)
	return err
}

// Streams implements [rheo.Store].
func (m *mongoStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	ctx, err := m.begin(ctx)
	if err != nil {
		return nil, err
	}
	if len(names) != 1 {
		streams, err := m.readStreams(ctx, names)
		infos := make([]rheo.StreamInfo, len(streams))
		for i, s := range streams {
			infos[i] = s.info()
		}
		return infos, err
	}
	s, err := m.readStream(ctx, names[0])
	if errors.Is(err, storekit.ErrNoStream) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return []rheo.StreamInfo{s.info()}, nil
}

// readStream reads the last event of each partition, and then the document of the stream, which has the first ones. In the other order, the
// partitions could seem to have more events than they ever had, and Rheo would remove too many.
func (m *mongoStore) readStream(ctx context.Context, name string) (*stream, error) {
	s, err := m.stream(ctx, name)
	if err != nil {
		return nil, err
	}
	if err := m.updateLasts(ctx, s); err != nil && !errors.Is(err, storekit.ErrNoStream) {
		return nil, err
	}
	now, err := m.findStream(ctx, name)
	if err == nil && now != s { // it was deleted and created again
		err = m.updateLasts(ctx, now)
	}
	return now, err
}

func (s *stream) info() rheo.StreamInfo {
	info := rheo.StreamInfo{Name: s.name, CreatedAt: s.createdAt, ID: s.identity}
	s.config.Load().decoded.Describe(&info)
	for p := range s.lasts {
		first := s.first(p)
		last := s.last(p)
		info.First = append(info.First, first)
		info.Last = append(info.Last, last)
		info.Events += last - first + 1
	}
	return info
}

// firstSequences returns the sequence of the first event of each partition.
func (s *stream) firstSequences() []int64 {
	firsts := make([]int64, len(s.firsts))
	for p := range firsts {
		firsts[p] = s.first(p)
	}
	return firsts
}

// applyLast takes over the last sequence that a read has found in a partition. Known is the one that the process knew before that read.
func (m *mongoStore) applyLast(s *stream, partition int, known, last int64) error {
	if last == closedLast {
		return m.forgetStream(s.log)
	}
	if last < known && s.lasts[partition].CompareAndSwap(known, max(last, s.first(partition)-1)) { // the log has become shorter
		s.commits.removeStream(s.log)
	}
	s.raiseLast(partition, last)
	return nil
}

// withNames returns a filter for the named streams, or for all if there are no names.
func withNames(names []string) bson.D {
	if len(names) == 0 {
		return bson.D{}
	}
	return withID(names)
}

// findStreams is findStream for the named streams, or for all, sorted by name. It leaves out names that do not exist.
func (m *mongoStore) findStreams(ctx context.Context, names []string) ([]*stream, error) {
	documents, err := findAll[streamDocument](ctx, m, m.collections.streams, withNames(names))
	if err != nil {
		return nil, err
	}
	streams := make([]*stream, len(documents))
	for i := range documents {
		if streams[i], err = m.cacheStream(&documents[i]); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(streams, func(a, b *stream) int { return cmp.Compare(a.name, b.name) })
	return streams, nil
}

// readStreams is readStream for the named streams, or for all, with three commands.
func (m *mongoStore) readStreams(ctx context.Context, names []string) (streams []*stream, err error) {
	before, err := m.findStreams(ctx, names)
	if err != nil {
		return nil, err
	}
	isRead, err := m.readLastsOf(ctx, names, before)
	if err != nil {
		return nil, err
	}
	after, err := m.findStreams(ctx, names)
	if err != nil {
		return nil, err
	}
	for _, s := range after {
		if !isRead[s] { // it is new, or somebody is deleting it
			s, err = m.readStream(ctx, s.name)
			if errors.Is(err, storekit.ErrNoStream) {
				continue
			}
			if err != nil {
				return nil, err
			}
		}
		streams = append(streams, s)
	}
	return streams, nil
}

// forgetStream removes a stream from the cache because it was deleted, and returns [storekit.ErrNoStream].
func (m *mongoStore) forgetStream(log string) error {
	m.streams.Delete(streamOf(log))
	m.commits.removeStream(log)
	return storekit.ErrNoStream
}
