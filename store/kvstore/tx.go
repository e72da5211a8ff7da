package kvstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/ledger"
)

// A store call reads and writes many keys, and any of those operations can fail. To keep error checks out of the other
// files, this file wraps the transaction so that it remembers its first error:
//
//	b := s.getBounds(p)              // may fail
//	s.tx.putJSON(s.boundsKey(p), b)  // does nothing after a failure
//	return nil                       // runTx returns the failure, and rolls back

// pageSize is the most entries that one Scan reads, or that one cleanup transaction deletes.
const pageSize = 256

// transaction wraps a Tx and remembers its first error, like a bufio.Writer. After an error, reads find nothing, writes
// do nothing, and runTx rolls back.
type transaction struct {
	raw     Tx
	now     time.Time
	changed bool
	err     error
}

// beginFunc is either DB.View or DB.Update.
type beginFunc func(context.Context, func(Tx) error) error

// runTx calls run in a transaction, and returns its result if the transaction commits. The database may call run more
// than once. Errors are classified as described at [DB].
func runTx[T any](ctx context.Context, begin beginFunc, run func(*transaction) (T, error)) (T, error) {
	var result, none T
	if err := ctx.Err(); err != nil {
		return none, err
	}
	kind := rheo.ErrUnavailable
	err := begin(ctx, func(raw Tx) error {
		now, err := raw.Now()
		t := &transaction{raw: raw, now: now.UTC().Truncate(time.Microsecond), err: err}
		result, err = run(t)
		err = cmp.Or(ctx.Err(), t.err, err)
		kind = rheo.ErrUnavailable
		if err == nil && t.changed {
			kind = rheo.ErrAmbiguous
		}
		return err
	})
	switch {
	case err == nil:
		return result, nil
	case hasKind(err), errors.Is(err, ctx.Err()) && !errors.Is(kind, rheo.ErrAmbiguous):
		return none, err
	}
	return none, fmt.Errorf("%w: %w", kind, err)
}

func hasKind(err error) bool {
	for _, kind := range []error{
		rheo.ErrNotFound, rheo.ErrInvalid, rheo.ErrConflict, rheo.ErrUnavailable, rheo.ErrAmbiguous, rheo.ErrRefused, rheo.ErrClosed,
	} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

func (k *kvStore) runUpdate(ctx context.Context, run func(*transaction) error) error {
	_, err := runTx(ctx, k.db.Update, func(t *transaction) (any, error) { return nil, run(t) })
	return err
}

func (t *transaction) noteError(err error) { t.err = cmp.Or(t.err, err) }

func (t *transaction) noteDamage(key string, err error) {
	if errors.Is(err, ledger.ErrVersion) {
		t.noteError(storeparts.NewerVersionError(fmt.Errorf("the value of the key %q: %w", key, err)))
	} else if err != nil {
		t.noteError(fmt.Errorf("%w: the value of the key %q is damaged; restore it from a backup: %w", rheo.ErrRefused, key, err))
	}
}

func (t *transaction) getBytes(key string) (value []byte) {
	if t.err == nil {
		value, t.err = t.raw.Get(key)
	}
	return value
}

func (t *transaction) putBytes(key string, value []byte) {
	if t.err == nil {
		t.err = t.raw.Put(key, value)
		t.changed = true
	}
}

func (t *transaction) deleteKey(key string) {
	if t.err == nil {
		t.err = t.raw.Delete(key)
		t.changed = true
	}
}

func (t *transaction) getJSON(key string, target any) (found bool) {
	value := t.getBytes(key)
	return value != nil && t.decodeJSON(Entry{key, value}, target)
}

func (t *transaction) decodeJSON(entry Entry, target any) (ok bool) {
	t.noteDamage(entry.Key, json.Unmarshal(entry.Value, target))
	return t.err == nil
}

func (t *transaction) putJSON(key string, source any) {
	value, err := json.Marshal(source)
	t.noteError(err)
	t.putBytes(key, value)
}

// scanRange yields the entries with from <= key < to. It is safe to delete a yielded entry during the scan.
func (t *transaction) scanRange(from, to string) iter.Seq[Entry] {
	return t.scanPages(from, to, pageSize)
}

func (t *transaction) scanPages(from, to string, size int) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for next := from; t.err == nil && next < to; {
			var page []Entry
			page, t.err = t.raw.Scan(next, to, size)
			for _, entry := range page {
				if t.err != nil || !yield(entry) {
					return
				}
			}
			if len(page) < size {
				return
			}
			next = page[len(page)-1].Key + "\x00"
		}
	}
}

func (t *transaction) scanPrefix(prefix string) iter.Seq[Entry] {
	return t.scanRange(prefix, prefixEnd(prefix))
}

// selectNames returns names sorted and deduplicated. If names is empty, it returns every name that is stored under
// prefix.
func (t *transaction) selectNames(prefix string, names []string) []string {
	if len(names) > 0 {
		return slices.Compact(slices.Sorted(slices.Values(names)))
	}
	var all []string
	for entry := range t.scanPrefix(prefix) {
		all = append(all, entry.Key[len(prefix):])
	}
	return all
}
