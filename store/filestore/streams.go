package filestore

import (
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
	"go.etcd.io/bbolt"
)

// The database has the following buckets. bbolt gives each bucket a counter, which it calls a sequence. We mostly use
// it to record how many entries the bucket should have, or where a log ends, so that we notice when a damaged page has
// lost entries.
//
//	bucket                key                         value                              counter
//	meta                  store                       format version, store ID           last stream or group
//	streams               name                        number, creation, configuration    streams
//	groups                stream, name                number, creation, configuration    groups
//	ledgers               group, partition            version, ledger
//	deadletters           group, partition, sequence  attempts, time, reason             dead letters
//	kept                  stream, partition, sequence retained copy: see trim.go         events
//	deleted               kind, number                partitions: see deletion.go        entries
//	waiting               see rows.go                                                    entries
//	limits                see limits.go
//	e, stream, partition  last sequence of a block    block of events: see block.go      last sequence
//	                      0 (one byte)                first sequence, if not 1
//	i, stream, partition  greatest ID of a leaf       leaf of the index: see idindex.go
//	k, stream, partition  key, sequence               nothing: see query_keys.go
//	m, stream, partition  last and first sequence     time mark: see search.go
//	t, stream, 0          time, version               scheduled event: see schedule.go   events
//	n, stream, 0          key, name                   time, version
var (
	metaBucket        = []byte("meta")
	streamsBucket     = []byte("streams")
	groupsBucket      = []byte("groups")
	ledgersBucket     = []byte("ledgers")
	deadLettersBucket = []byte("deadletters")
	retainedBucket    = []byte("kept")
	deletedBucket     = []byte("deleted")
)

const (
	eventsLetter = 'e'
	indexLetter  = 'i'
	keysLetter   = 'k'
	timesLetter  = 't'
	namesLetter  = 'n'
)

func bucketName(letter byte, stream, partition uint32) []byte {
	name := binary.BigEndian.AppendUint32([]byte{letter}, stream)
	return binary.BigEndian.AppendUint32(name, partition)
}

func findBucket(tx *bbolt.Tx, name []byte) (*bbolt.Bucket, error) {
	if b := tx.Bucket(name); b != nil {
		return b, nil
	}
	return nil, errMissing
}

type stream struct {
	number        uint32
	name          string
	identity      string
	config        atomic.Pointer[settings.Stream]
	createdAt     time.Time
	partitions    []*partition
	groups        sync.Map // name → *group
	watchers      *storeparts.Hub
	isDeleted     atomic.Bool // set as soon as the deletion is staged
	retainedAfter []byte      // the last key that dropRetained examined; only the committer uses it
}

// checkExists returns an error if the stream has been deleted since the caller looked it up. Call it in the committer
// before changing the stream.
func (s *stream) checkExists() error {
	if s.isDeleted.Load() {
		return storeparts.ErrNoStream
	}
	return nil
}

type partition struct {
	stream *stream
	number int
	events []byte       // the name of the log's bucket
	index  []byte       // the name of the ID index's bucket
	keys   []byte       // the name of the key index's bucket; nil without IndexKeys
	first  atomic.Int64 // the first sequence number that has not been trimmed
	last   atomic.Int64 // the last committed sequence number
	ids    recentIDs

	// Only the committer uses these fields:
	nextFirst int64            // like first, but including trims that are staged in the current batch
	staged    []*encodedEvents // the events that the current batch will append
}

func newStream(number uint32, name string, config settings.Stream, createdAt time.Time, watchers *storeparts.Hub) *stream {
	s := &stream{number: number, name: name, identity: storeparts.Identity(createdAt, number), createdAt: createdAt, watchers: watchers}
	s.config.Store(&config)
	for n := range config.Partitions {
		p := &partition{
			stream: s,
			number: n,
			events: bucketName(eventsLetter, number, uint32(n)),
			index:  bucketName(indexLetter, number, uint32(n)),
			ids:    newRecentIDs(config.Partitions),
		}
		if config.IndexKeys {
			p.keys = bucketName(keysLetter, number, uint32(n))
		}
		p.setFirst(1)
		s.partitions = append(s.partitions, p)
	}
	return s
}

func (p *partition) setFirst(sequence int64) {
	p.nextFirst = sequence
	p.first.Store(sequence)
}

// findPartition returns ErrNoStream if n is out of range, which means that the stream was recreated with fewer
// partitions.
func (s *stream) findPartition(n int) (*partition, error) {
	if n >= len(s.partitions) {
		return nil, storeparts.ErrNoStream
	}
	return s.partitions[n], nil
}

// EnsureStream implements [rheo.Store].
func (f *fileStore) EnsureStream(ctx context.Context, name string, wanted rheo.StreamConfig) error {
	d, err := f.beginCall(ctx)
	if err != nil {
		return err
	}
	defer f.endCall()
	// If nothing would change, return without queueing behind other calls' commits.
	if s, err := d.findStream(name); err == nil && s.checkExists() == nil {
		stored := s.config.Load()
		edited, err := stored.Ensure(ctx, wanted)
		if err != nil || edited.Document() == stored.Document() {
			return err
		}
	}
	now := d.currentTime()
	return d.committer.commit(ctx, 0, func(b *batch) error {
		existing := b.streams[name]
		if existing == nil {
			existing, _ = d.findStream(name)
		}
		if existing == nil || existing.isDeleted.Load() {
			config, err := settings.NewStream(ctx, wanted)
			if err != nil {
				return err
			}
			return b.createStream(name, config, now)
		}
		return b.changeStream(ctx, existing, wanted)
	})
}

func (b *batch) createStream(name string, config settings.Stream, now time.Time) error {
	number, err := nextNumber(b.tx)
	if err != nil {
		return b.failAll(err)
	}
	s := newStream(number, name, config, now, b.dir.watchers.Stream(name))
	if err := b.writeStream(s, config); err != nil {
		return err
	}
	for _, p := range s.partitions {
		if err := p.createBuckets(b.tx); err != nil {
			return b.failAll(err)
		}
	}
	b.streams[name] = s
	return nil
}

// readStream returns a stream's configuration, including any changes made earlier in this batch.
func (b *batch) readStream(s *stream) (config settings.Stream, err error) {
	key := []byte(s.name)
	if _, _, err := decodeDefinition(streamsBucket, key, b.tx.Bucket(streamsBucket).Get(key), &config); err != nil {
		return config, b.failAll(err)
	}
	return config, nil
}

func (b *batch) changeStream(ctx context.Context, s *stream, wanted rheo.StreamConfig) error {
	config, err := b.readStream(s)
	if err != nil {
		return err
	}
	merged, err := config.Ensure(ctx, wanted)
	if err != nil {
		return err
	}
	b.afterCommit = append(b.afterCommit, func() { s.config.Store(&merged) })
	return b.writeStream(s, merged)
}

func (b *batch) writeStream(s *stream, config settings.Stream) error {
	key := []byte(s.name)
	value, err := encodeDefinition(streamsBucket, key, s.number, s.createdAt, config)
	if err == nil {
		err = b.putDefinition(streamsBucket, key, value)
	}
	if err != nil {
		return b.failAll(err)
	}
	return nil
}

func (p *partition) createBuckets(tx *bbolt.Tx) error {
	if _, err := tx.CreateBucket(p.events); err != nil {
		return err
	}
	if p.keys != nil {
		if _, err := tx.CreateBucket(p.keys); err != nil {
			return err
		}
	}
	index, err := tx.CreateBucket(p.index)
	if err != nil {
		return err
	}
	return p.writeIndexEnd(index, 0)
}

func decodeStream(key, checksummed []byte, watchers *storeparts.Hubs) (*stream, error) {
	var config settings.Stream
	number, createdAt, err := decodeDefinition(streamsBucket, key, checksummed, &config)
	if err != nil {
		return nil, err
	}
	if config.Partitions < 1 || config.Partitions > store.MaxPartitions {
		return nil, errMalformed
	}
	name := string(key)
	return newStream(number, name, config, createdAt, watchers.Stream(name)), nil
}

// Streams implements [rheo.Store].
func (f *fileStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	d, err := f.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	defer f.endCall()
	var infos []rheo.StreamInfo
	d.streams.Range(func(name, s any) bool {
		if len(names) == 0 || slices.Contains(names, name.(string)) {
			infos = append(infos, s.(*stream).describeStream())
		}
		return true
	})
	slices.SortFunc(infos, func(a, b rheo.StreamInfo) int { return strings.Compare(a.Name, b.Name) })
	return infos, nil
}

func (s *stream) describeStream() rheo.StreamInfo {
	info := rheo.StreamInfo{Name: s.name, CreatedAt: s.createdAt, ID: s.identity}
	s.config.Load().Describe(&info)
	for _, p := range s.partitions {
		// Load first before last, so that a concurrent trim cannot make first exceed last+1.
		first := p.first.Load()
		last := p.last.Load()
		info.First = append(info.First, first)
		info.Last = append(info.Last, last)
		info.Events += last - first + 1
	}
	return info
}
