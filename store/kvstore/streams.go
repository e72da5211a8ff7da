package kvstore

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/settings"
)

// A stream is stored as one record for its configuration, plus one key per partition for its first and last sequence
// numbers. Most calls start with withStream, which opens a transaction and reads the stream's record.

// stream is a stream as read in one transaction. Its exported fields are stored as JSON.
type stream struct {
	tx        *transaction
	Name      string
	Prefix    string
	Config    settings.Stream
	CreatedAt time.Time
}

type bounds struct{ First, Last int64 }

func (t *transaction) findStream(name string) (s *stream, found bool) {
	s = &stream{tx: t, Name: name}
	return s, t.getJSON(streamsPrefix+name, s)
}

// putRecord writes a stream or group, preserving any stored fields that only a newer release knows.
func putRecord[T stream | group](t *transaction, key string, record *T) {
	encoded, err := settings.KeepUnknown(string(t.getBytes(key)), record)
	t.noteError(err)
	t.putBytes(key, []byte(encoded))
}

func withStream[T any](ctx context.Context, begin beginFunc, name string, run func(*stream) (T, error)) (T, error) {
	return runTx(ctx, begin, func(t *transaction) (none T, _ error) {
		s, found := t.findStream(name)
		if !found {
			return none, storeparts.ErrNoStream
		}
		return run(s)
	})
}

// withSameStream is like withStream, but fails if the stream has been recreated and no longer has the given ID. An
// empty id matches any stream.
func withSameStream[T any](ctx context.Context, begin beginFunc, name, id string, run func(*stream) (T, error)) (T, error) {
	return withStream(ctx, begin, name, func(s *stream) (none T, _ error) {
		if err := storeparts.CheckStreamID(id, s.identity()); err != nil {
			return none, err
		}
		return run(s)
	})
}

func (s *stream) identity() string { return storeparts.Identity(s.CreatedAt, s.Prefix) }

// EnsureStream implements [rheo.Store].
func (k *kvStore) EnsureStream(ctx context.Context, name string, wanted rheo.StreamConfig) error {
	// Check in a read transaction first, so that a call that changes nothing does not wait for other writers.
	isUnchanged, err := withStream(ctx, k.db.View, name, func(s *stream) (bool, error) {
		edited, err := s.Config.Ensure(ctx, wanted)
		return err == nil && edited.Document() == s.Config.Document(), err
	})
	if isUnchanged || err != nil && !errors.Is(err, rheo.ErrNotFound) {
		return err
	}
	return k.runUpdate(ctx, func(t *transaction) (err error) {
		s, found := t.findStream(name)
		stored := s.Config
		if found {
			s.Config, err = stored.Ensure(ctx, wanted)
		} else {
			s.Prefix = newPrefix("")
			s.CreatedAt = t.now
			s.Config, err = settings.NewStream(ctx, wanted)
		}
		if err != nil || s.Config.Document() == stored.Document() {
			return err
		}
		putRecord(t, streamsPrefix+name, s)
		return nil
	})
}

// Streams implements [rheo.Store].
func (k *kvStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	return runTx(ctx, k.db.View, func(t *transaction) (infos []rheo.StreamInfo, _ error) {
		for _, name := range t.selectNames(streamsPrefix, names) {
			if s, found := t.findStream(name); found {
				infos = append(infos, s.readInfo())
			}
		}
		return infos, nil
	})
}

func (s *stream) readInfo() rheo.StreamInfo {
	info := rheo.StreamInfo{Name: s.Name, CreatedAt: s.CreatedAt, ID: s.identity()}
	s.Config.Describe(&info)
	for p := range s.Config.Partitions {
		b := s.getBounds(p)
		info.First = append(info.First, b.First)
		info.Last = append(info.Last, b.Last)
		info.Events += b.Last - b.First + 1
	}
	return info
}

func (s *stream) getBounds(p int) bounds {
	b := bounds{First: 1}
	s.tx.getJSON(s.boundsKey(p), &b)
	return b
}

// getEvent reads an event. If the event is missing, only Stream, Partition and Sequence are set.
func (s *stream) getEvent(p int, sequence int64) rheo.Event {
	key := s.eventKey(p, sequence)
	if value := s.tx.getBytes(key); value != nil {
		return s.decodeEvent(p, Entry{key, value})
	}
	return rheo.Event{Stream: s.Name, Partition: p, Sequence: sequence}
}

// scanEvents yields the events from first to last, including erased events and trimmed events that a group still needs.
func (s *stream) scanEvents(p int, first, last int64) iter.Seq[*rheo.Event] {
	return func(yield func(*rheo.Event) bool) {
		for entry := range s.tx.scanRange(s.eventKey(p, first), s.eventKey(p, last)+"\x00") {
			if e := s.decodeEvent(p, entry); s.tx.err != nil || !yield(&e) {
				return
			}
		}
	}
}

// walkEvents adapts scanEvents for storekit and package delivery. It never yields an error, because errors are recorded
// in the transaction.
func (s *stream) walkEvents(p int, first, last int64) iter.Seq2[*rheo.Event, error] {
	return func(yield func(*rheo.Event, error) bool) {
		s.scanEvents(p, first, last)(func(e *rheo.Event) bool { return yield(e, nil) })
	}
}
