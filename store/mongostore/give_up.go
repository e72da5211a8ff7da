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

// MongoDB checks nothing at a commit. So once AckTx has written its note, nobody can stop that transaction, and its event must not be given up.
// Nobody can read the note before the commit, but a second transaction that writes it gets a conflict. So a give-up writes the notes of its events
// in a transaction of its own, changes the ledger outside of it, and rolls back:
//
//	AckTx comes first       the give-up gets a conflict, and tries again until the event is finished or the note is gone
//	the give-up is first    AckTx gets a conflict, or finds afterwards that the event was given up

// listGivenUp returns the IDs for the notes of the leased events that a write gives up.
func (g *groupStorage) listGivenUp(w *delivery.Write) (ids []string) {
	if !w.TookLeases || !w.Wakes { // a repair does both
		return nil
	}
	for _, c := range w.Changes {
		before, err := c.Own.(*ledgerDocument).decodeLedger()
		if err != nil { // only Seek goes on with a damaged ledger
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

// givesUp reports whether a change gives up a leased event. If the lease has expired, the event is a dead letter at once.
func givesUp(c *delivery.Change, event ledger.Ref) bool {
	return c.Ledger.IsGivenUp(event) || slices.ContainsFunc(c.Rejected, func(d ledger.Dead) bool {
		return d.Reason == ledger.ReasonGivenUp && d.From <= event.Sequence && event.Sequence <= d.To
	})
}

// withNotesLocked calls write while no transaction can write one of the notes. If a transaction has written one already, it does nothing.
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
		const patience = 3 * time.Second // otherwise the server rolls back, after a minute
		detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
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
