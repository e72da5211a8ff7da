package mongostore

import (
	"context"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"
)

// Every process that consumes a stream hears of its staged events. If twenty of them moved each event, they would spend
// most of their time overtaking each other. Background moves are therefore left to the process that has a short lease in
// the stream's document.
//
// The lease only saves work, so it needn't survive a failover. Appends and reads ignore it, which is why a holder that
// dies blocks nobody, and delays delivery only until its lease expires.

const moverLeaseDuration = time.Second

// moverLease is what this process knows of a stream's lease. Only the mover's steps use it, which run one at a time.
type moverLease struct {
	token   int64 // identifies this process
	isOurs  bool
	askedAt time.Time
}

// isFresh reports whether the last answer is recent enough to rely on.
func (l *moverLease) isFresh() bool { return time.Since(l.askedAt) < moverLeaseDuration/2 }

func (l *moverLease) isTaken() bool { return l.isFresh() && !l.isOurs }

// acquireMoverLease takes or renews the lease, unless another process has it. It sets l.isOurs.
func (m *mongoStore) acquireMoverLease(ctx context.Context, s *stream, l *moverLease) error {
	if l.isFresh() {
		return nil
	}
	expiry := operate("$add", "$$NOW", moverLeaseDuration.Milliseconds())
	isAvailable := operate("$or",
		operate("$eq", "$mover", l.token),
		operate("$lt", "$mover_until", "$$NOW"), // also if the field is missing
		operate("$gt", "$mover_until", expiry),  // the server's clock has been set back
	)
	filter := append(selectStream(s.name, s.log), bson.E{Key: "$expr", Value: isAvailable})
	update := mongo.Pipeline{setFields(bson.E{Key: "mover", Value: l.token}, bson.E{Key: "mover_until", Value: expiry})}
	streams := m.collections.streams.Clone(options.Collection().SetWriteConcern(writeconcern.W1()))
	askedAt := time.Now()
	result, err := streams.UpdateOne(ctx, filter, update)
	if err != nil {
		return m.readError(ctx, err)
	}
	l.isOurs = result.MatchedCount > 0
	l.askedAt = askedAt
	return nil
}
