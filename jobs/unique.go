package jobs

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dberr"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// A unique job holds its key for as long as its column unique_key is set, and every statement that finishes a job
// clears that column. On PostgreSQL and SQLite, a unique index allows one holder. On MySQL, such an index would take
// gap locks, so whoever wants a key first locks its row in a second table, which names the latest job that took it.

// uniqueEntry is stored in the metadata of events, so it can't change.
const uniqueEntry = "rheo_unique"

// Unique returns a copy of the event that asks to be unique: no such job is added while its twin is queued, running or
// waiting for a retry. A twin is a unique job in the same queue with the same type and key, even if the key is empty.
// To make a job unique by its arguments, build the key from them.
//
// You can also pass the event to Append, Schedule or Repeat. It is then checked when it is delivered, and a duplicate
// becomes a [Cancelled] job whose Error names its twin. In an ordered group, that happens only if the twin was
// inserted later, because an event is not delivered until the earlier ones with its key have finished.
//
// The request is stored in the metadata entry "rheo_unique", so call Unique after you have set Metadata.
func Unique(event rheo.Event) rheo.Event {
	metadata := make(map[string]string, len(event.Metadata)+1)
	maps.Copy(metadata, event.Metadata)
	metadata[uniqueEntry] = "true"
	event.Metadata = metadata
	return event
}

// heldKey returns the value of the column unique_key. Processes of different versions must agree on it.
func (r *record) heldKey() *string {
	if !r.isUnique || r.Status.isFinished() {
		return nil
	}
	sum := sha256.Sum256([]byte(strings.Join([]string{r.Stream, r.group, r.Type, r.Key}, "\x00")))
	key := hex.EncodeToString(sum[:16])
	return &key
}

var errKeyBusy = fmt.Errorf("%w: other transactions keep taking and releasing the job's key; try again", rheo.ErrUnavailable)

// insertRecord adds a row unless its ID exists or a twin holds its key. It returns that twin's ID, if any.
func (s session) insertRecord(ctx context.Context, r *record) (isAdded bool, twin string, err error) {
	key := r.heldKey()
	if key != nil && s.db.dialect == mysql {
		twin, err = s.takeKey(ctx, r)
		if err != nil || twin != "" {
			return false, twin, err
		}
	}
	rows, err := s.exec(ctx, "insert", r.listValues()...)
	if err != nil || rows > 0 || key == nil || s.db.dialect == mysql {
		return rows > 0, "", err
	}
	twin, err = s.findTwin(ctx, r)
	return false, twin, err
}

// findTwin returns the ID of the other job that holds r's key, or "".
func (s session) findTwin(ctx context.Context, r *record) (string, error) {
	ids, err := s.readStrings(ctx, "find_holder", r.heldKey())
	if len(ids) == 0 || ids[0] == r.ID {
		return "", err
	}
	return ids[0], err
}

// takeKey returns the twin that holds r's key. If there is none, the caller can set r's unique_key in the same session:
// on MySQL the key stays locked, and elsewhere the unique index decides a race.
func (s session) takeKey(ctx context.Context, r *record) (twin string, err error) {
	if s.db.dialect != mysql {
		return s.findTwin(ctx, r)
	}
	if _, err := s.exec(ctx, "lock_key", r.heldKey()); err != nil {
		return "", err
	}
	holders, err := s.readStrings(ctx, "read_key", r.heldKey())
	if err == nil && len(holders) > 0 {
		holders, err = s.readStrings(ctx, "check_holder", holders[0])
	}
	if err != nil {
		return "", err
	}
	if len(holders) > 0 && holders[0] != r.ID {
		return holders[0], nil
	}
	_, err = s.exec(ctx, "take_key", r.heldKey(), r.ID)
	return "", err
}

// insertForUser adds a row with a new ID in the user's transaction, and returns that ID or the twin's.
func (s session) insertForUser(ctx context.Context, r *record) (id string, err error) {
	insert := s.insertOrFindTwin
	if r.isUnique && s.db.dialect == postgres {
		insert = s.insertOnPostgres
	}
	for range maxTries { // the twin can change between two statements
		id, err = insert(ctx, r)
		if err != nil || id != "" {
			return id, err
		}
	}
	return "", errKeyBusy
}

func (s session) insertOrFindTwin(ctx context.Context, r *record) (id string, err error) {
	isAdded, twin, err := s.insertRecord(ctx, r)
	if isAdded {
		return r.ID, err
	}
	return twin, err
}

// insertOnPostgres needs one statement at READ COMMITTED. At higher levels, PostgreSQL answers with a serialization
// failure if the twin has changed since the transaction's snapshot. A savepoint then keeps the transaction alive, and
// only another connection can see the twin.
func (s session) insertOnPostgres(ctx context.Context, r *record) (id string, err error) {
	var usesSnapshot bool
	err = s.query(ctx, "insert_or_lock", r.listValues(), func(row storeparts.Row) error { return row.Scan(&id, &usesSnapshot) })
	if err != nil || !usesSnapshot {
		return id, err
	}
	if _, err := s.exec(ctx, "savepoint"); err != nil {
		return "", err
	}
	id, insertErr := s.insertOrFindTwin(ctx, r)
	if insertErr != nil {
		if _, err := s.exec(ctx, "rollback_to_savepoint"); err != nil {
			return "", insertErr
		}
	}
	if _, err := s.exec(ctx, "release_savepoint"); err != nil {
		return "", err
	}
	if !dberr.IsContention(insertErr) {
		return id, insertErr
	}
	limited, cancel := context.WithTimeout(ctx, 2*time.Second) // the transaction may hold the pool's last connection
	defer cancel()
	id, err = s.db.direct().findTwin(limited, r)
	if err != nil {
		return "", insertErr
	}
	return id, nil
}

// addRecord adds a row outside the user's transactions, and reports whether it did. If a twin holds the key, it makes
// r a cancelled job first, so that the duplicate leaves a trace.
func (db *database) addRecord(ctx context.Context, r *record) (isAdded bool, err error) {
	write := db.write
	if r.heldKey() != nil {
		write = db.writeLocking
	}
	var twin string
	err = write(ctx, func(ctx context.Context, s session) (err error) {
		isAdded, twin, err = s.insertRecord(ctx, r)
		return err
	})
	if err != nil || twin == "" {
		return isAdded && err == nil, err
	}
	r.Status = Cancelled
	r.Error = describeTwin(twin)
	r.isCancelRequested = r.sequence == 0 // its event has yet to be skipped
	return db.addRecord(ctx, r)
}

func describeTwin(id string) string { return "the job " + id + " has the same key" }

// removeFreeKeys deletes the rows of MySQL's second table whose jobs have finished.
func (db *database) removeFreeKeys(ctx context.Context) error {
	if db.dialect != mysql {
		return nil
	}
	for after := ""; ; {
		keys, err := db.direct().readStrings(ctx, "list_free_keys", after, listSize)
		if err != nil || len(keys) == 0 {
			return err
		}
		if _, err := db.updateList(ctx, "remove_free_keys", keys); err != nil {
			return err
		}
		after = keys[len(keys)-1]
	}
}
