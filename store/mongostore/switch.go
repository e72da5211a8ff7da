package mongostore

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
)

// An older release's Append doesn't look for staged events, and would overtake them. AppendTx therefore stages only in a
// database that is new or that an operator has switched, which a document in the schema collection records. Every
// AppendTx reads that document, so that all processes follow a switch at once.

// stagingState says how AppendTx writes its events.
type stagingState int32

const (
	stagingUnused stagingState = iota // write to the log; no event has ever been staged
	stagingOn
	stagingOff // write to the log, but some events may still be staged
)

var selectStaging = bson.D{{Key: "_id", Value: "staging"}}

// SetStaging chooses how [rheo.Stream.AppendTx] writes its events, for all processes that use the database. With
// staging, events get their sequence numbers after the commit, so transactions don't conflict with other appends.
// Without it, they take their sequence numbers at once, and any concurrent append to the partition aborts them.
//
// Staging is on if [Store.EnsureSchema] found none of Rheo's collections in the database. Otherwise, turn it on once no
// process of a release without staging is left, because such a process can overtake staged events. Turn it off before
// you roll back to such a release, which also moves the staged events into the log.
//
// Running processes need no restart. If SetStaging fails, call it again.
func (s *Store) SetStaging(ctx context.Context, on bool) error {
	m := s.mongo
	if err := m.ping(ctx); err != nil {
		return err
	}
	if on {
		return m.startStaging(withoutSession(ctx))
	}
	return m.stopStaging(withoutSession(ctx))
}

// IsStaging reports whether staging is on; see [Store.SetStaging].
func (s *Store) IsStaging(ctx context.Context) (bool, error) {
	ctx, err := s.mongo.begin(ctx)
	if err != nil {
		return false, err
	}
	state, err := s.mongo.readStaging(ctx)
	return state == stagingOn, err
}

func (m *mongoStore) startStaging(ctx context.Context) error {
	if err := m.createIndexes(ctx, stagingOn); err != nil {
		return err
	}
	_, err := m.collections.schema.UpdateOne(ctx, selectStaging, setFields(bson.E{Key: "on", Value: true}), options.UpdateOne().SetUpsert(true))
	return m.writeError(ctx, err)
}

func (m *mongoStore) stopStaging(ctx context.Context) error {
	if _, err := m.collections.schema.UpdateOne(ctx, selectStaging, setFields(bson.E{Key: "on", Value: false})); err != nil {
		return m.writeError(ctx, err)
	}
	streams, err := m.findStreams(ctx, nil)
	if err != nil {
		return markAmbiguous(err, true)
	}
	for _, s := range streams {
		err := m.moveStaged(ctx, s)
		if err != nil && !errors.Is(err, rheo.ErrNotFound) {
			return markAmbiguous(err, true)
		}
	}
	return nil
}

// readStaging reads the state, and remembers it for the next AppendTx to assume.
func (m *mongoStore) readStaging(ctx context.Context) (stagingState, error) {
	var found struct {
		IsOn bool `bson:"on"`
	}
	state := stagingOff
	err := m.collections.schema.FindOne(ctx, selectStaging).Decode(&found)
	switch {
	case errors.Is(err, mongo.ErrNoDocuments):
		state = stagingUnused
	case err != nil:
		return stagingUnused, m.readError(ctx, err)
	case found.IsOn:
		state = stagingOn
	}
	m.schema.staging.Store(int32(state))
	return state, nil
}

// hasNeverStaged returns false if it can't tell.
func (m *mongoStore) hasNeverStaged(ctx context.Context) bool {
	state, err := m.readStaging(ctx)
	return err == nil && state == stagingUnused
}

var errSwitched = errors.New("staging has been switched")

// readAssuming calls read, whose result is useful only in the assumed state, and returns errSwitched if the database is
// in another. It reads the state at the same time, to save a round trip.
func (m *mongoStore) readAssuming(ctx context.Context, assumed stagingState, read func() error) error {
	var state stagingState
	var stateErr error
	var reading sync.WaitGroup
	reading.Go(func() { state, stateErr = m.readStaging(ctx) })
	err := read()
	reading.Wait()
	if isPoolCleared(stateErr) {
		state, stateErr = m.readStaging(ctx)
	}
	if stateErr == nil && state != assumed {
		return errSwitched
	}
	if isPoolCleared(err) {
		err = read()
	}
	return cmp.Or(err, stateErr)
}

// isNewDatabase reports whether the database has none of Rheo's collections. If our user may not list them, it assumes
// that an older release uses the database.
func (m *mongoStore) isNewDatabase(ctx context.Context) (bool, error) {
	names, err := m.database.ListCollectionNames(ctx, m.selectOwnCollections())
	if isUnauthorized(err) {
		return false, nil
	}
	return err == nil && len(names) == 0, m.readError(ctx, err)
}

// stageFromStart turns staging on in a new database, unless somebody has made a choice in the meantime.
func (m *mongoStore) stageFromStart(ctx context.Context) error {
	_, err := m.collections.schema.InsertOne(ctx, append(bson.D{{Key: "on", Value: true}}, selectStaging...))
	if onlyDuplicates(err) {
		return nil
	}
	return m.writeError(ctx, err)
}
