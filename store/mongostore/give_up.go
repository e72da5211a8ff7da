package mongostore

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"

	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// An operator can give up an event, which moves it to the dead-letter queue. That must not happen once AckTx has
// written a note (its acknowledgement) for the event, because MongoDB checks nothing at commit and the transaction can
// no longer be stopped. An uncommitted note is invisible, but writing it from a second transaction causes a conflict. A
// give-up therefore uses the notes as locks: it inserts them in its own transaction, changes the ledger outside that
// transaction, and rolls back.
//
//	AckTx is first         the give-up conflicts, and retries until the event is finished or the note is gone
//	the give-up is first   AckTx conflicts, or finds afterwards that the event was given up

// listGivenUp returns the note IDs of the leased events that w gives up.
func (g *groupStorage) listGivenUp(w *delivery.Write) (ids []string) {
	if !w.TookLeases || !w.Wakes { // giving up is an operator's action, which sets both flags
		return nil
	}
	for _, c := range w.Changes {
		before, err := c.Own.(*ledgerDocument).decodeLedger()
		if err != nil { // only Seek gets this far with a damaged ledger
			continue
		}
		for run := range before.All() {
			if run.State != ledger.Leased || run.IsGivenUp() {
				continue
			}
			for sequence := run.From; sequence <= run.To; sequence++ {
				if givesUp(c, ledger.Ref{Sequence: sequence, Claim: run.Claim}) {
					ids = append(ids, noteID(g.group, c.Partition, sequence))
				}
			}
		}
	}
	return ids
}

// givesUp reports whether c gives up a leased event. The event is either marked as given up or, if its lease has
// expired, dead-lettered immediately.
func givesUp(c *delivery.Change, event ledger.Ref) bool {
	return c.Ledger.IsGivenUp(event) || slices.ContainsFunc(c.Rejected, func(d ledger.Dead) bool {
		return d.Reason == ledger.ReasonGivenUp && d.From <= event.Sequence && event.Sequence <= d.To
	})
}

// withNotesLocked calls write while blocking transactions from writing these notes. If a transaction has already
// written one of them, it returns nil without calling write, which package delivery treats as a conflict.
func (m *mongoStore) withNotesLocked(ctx context.Context, ids []string, write func() error) error {
	supported, err := m.hasTransactions(ctx)
	if err != nil {
		return err
	}
	if !supported {
		return write()
	}
	session, err := m.database.Client().StartSession()
	if err != nil {
		return m.readError(ctx, err)
	}
	defer func() {
		// If the rollback times out, the server aborts the transaction by itself after a minute.
		const rollbackTimeout = 3 * time.Second
		detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), rollbackTimeout)
		defer cancel()
		session.EndSession(detached)
	}()
	if err := session.StartTransaction(options.Transaction().SetReadPreference(readpref.Primary()).SetWriteConcern(onMajorityDisks())); err != nil {
		return m.readError(ctx, err)
	}
	notes := make([]bson.D, len(ids))
	for i, id := range ids {
		notes[i] = bson.D{{Key: "_id", Value: id}}
	}
	_, err = m.collections.ledgers.InsertMany(mongo.NewSessionContext(ctx, session), notes)
	switch {
	case err == nil:
		return write()
	case mongo.IsDuplicateKeyError(err) || isWriteConflict(err):
		return nil
	}
	return m.readError(ctx, err)
}

func isWriteConflict(err error) bool {
	const writeConflict = 112
	var refused mongo.ServerError
	return errors.As(err, &refused) && refused.HasErrorCode(writeConflict)
}
