package mongostore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/timing"
)

// This file translates server and driver errors into errors that tell the caller what to do next:
//
//	the server is unreachable               rheo.ErrUnavailable   nothing has changed; try again later
//	the user lacks a role                   rheo.ErrRefused       nothing has changed; the setup needs fixing
//	a write got no reply, or no majority    rheo.ErrAmbiguous     the write may have succeeded; repeat the call

// MongoDB server error codes.
const (
	codeUnauthorized         = 13
	codeAuthenticationFailed = 18
	codeNamespaceNotFound    = 26
	codeMaxTimeExpired       = 50
	codeIndexOptionsConflict = 85
	codeIndexKeysConflict    = 86
	codeTooLargeForCache     = 388
	codeNotWritablePrimary   = 10107
	codeDocumentTooLarge     = 10334
	codeMessageTooLarge      = 17280
	codeDuplicateKey         = 11000
	codeShardedLookup        = 28769
)

var (
	codesNotPrimary = []int{codeNotWritablePrimary, 13435, 13436}
	// codesNotDone mean that the server cannot run the command right now and has changed nothing.
	codesNotDone = append([]int{6, 7, 24, 89, 112, 134, 244, 246, 251, 262, 371, 9001, 10058}, codesNotPrimary...)
	// codesRefused mean that the command, its data or the account is at fault. Codes in neither list are left to
	// [storeparts.UnknownError].
	codesRefused = []int{
		2, 9, 14, 20, codeNamespaceNotFound, 48, 59, 61, 66, 67, 72, 73, codeIndexOptionsConflict, codeIndexKeysConflict, 115, 121, 166, 168,
		238, 263, 291, 292, 322, 323, 334, 8000, codeDuplicateKey, 40324, 40415, 40573,
	}
)

// readError translates the driver's error for a command that has no effect visible to callers.
func (m *mongoStore) readError(ctx context.Context, err error) error {
	return m.convertError(ctx, err, false)
}

// writeError translates the driver's error for a command that may have changed something.
func (m *mongoStore) writeError(ctx context.Context, err error) error {
	return m.convertError(ctx, err, true)
}

// convertError classifies err. If the server seems unavailable only because ctx is done, it returns the context's error
// instead of ErrUnavailable.
func (m *mongoStore) convertError(ctx context.Context, err error, write bool) error {
	if err == nil {
		return nil
	}
	converted := m.classifyError(err, write)
	if ended := contextError(ctx, err); ended != nil && errors.Is(converted, rheo.ErrUnavailable) {
		return fmt.Errorf("%w before MongoDB replied: %w", ended, err)
	}
	return converted
}

func (m *mongoStore) classifyError(err error, write bool) error {
	var server mongo.ServerError
	switch {
	case isEncryptionError(err): // first, because it can wrap an error of mongocryptd that looks like the server's
		return fmt.Errorf("%w: Rheo's commands don't work with automatic encryption; give the store a client without it, "+
			"or set BypassAutoEncryption: %w", rheo.ErrRefused, err)
	case errors.Is(err, driver.ErrNonPrimaryReadPref):
		return fmt.Errorf("%w: your transaction has a read preference other than primary, perhaps from the client's URL; "+
			"start it with options.Transaction().SetReadPreference(readpref.Primary()): %w", rheo.ErrInvalid, err)
	case write && mongo.IsNetworkError(err) && !isConnectError(err):
		return fmt.Errorf("%w: the connection to MongoDB was lost, or the context ended, before the reply; repeat the call: %w",
			rheo.ErrAmbiguous, err)
	case errors.As(err, &server) && !isDriverError(err):
		return m.convertServerError(err, server, write)
	case errors.Is(err, mongo.ErrClientDisconnected):
		return fmt.Errorf("%w: your MongoDB client is disconnected, and cannot connect again: %w", rheo.ErrClosed, err)
	case isDriverRefusal(err):
		return fmt.Errorf("%w: the MongoDB driver did not send the command: %w", rheo.ErrRefused, err)
	case hasRefusedLogin(err):
		return refusedLogin(err)
	}
	return fmt.Errorf("%w: cannot reach MongoDB: %w", rheo.ErrUnavailable, err)
}

// isEncryptionError reports whether a client with automatic encryption has failed to analyze a command. It does that
// for every command, and refuses stages such as $unionWith and $merge.
func isEncryptionError(err error) bool {
	var library mongo.MongocryptError
	var daemon mongo.MongocryptdError
	return errors.As(err, &library) || errors.As(err, &daemon)
}

// isDriverError reports whether err originated in the driver, for example because it just closed its connections. Such
// errors have the same type as server errors, but no code.
func isDriverError(err error) bool {
	var command mongo.CommandError
	return errors.As(err, &command) && command.Code == 0
}

// hasRefusedLogin reports whether the command was never sent because another connection had just failed to
// authenticate. The driver then clears its pool, and until it rediscovers the server, the cause appears only in the
// error text.
func hasRefusedLogin(err error) bool {
	return isPoolCleared(err) && strings.Contains(err.Error(), "(AuthenticationFailed)")
}

// isPoolCleared reports whether the command was never sent because a concurrent command had just lost its connection.
// The driver retries the read that lost its connection, but not always the unsent one, so code that reads concurrently
// has to retry that read itself.
func isPoolCleared(err error) bool {
	return err != nil && strings.Contains(err.Error(), "was cleared because another operation failed")
}

func isNotPrimary(err error) bool {
	server, isServer := errors.AsType[mongo.ServerError](err)
	return isServer && slices.ContainsFunc(codesNotPrimary, server.HasErrorCode)
}

func isUnauthorized(err error) bool {
	server, isServer := errors.AsType[mongo.ServerError](err)
	return isServer && server.HasErrorCode(codeUnauthorized)
}

func refusedLogin(err error) error {
	return fmt.Errorf("%w: MongoDB does not accept the user or the password of your client: %w", rheo.ErrRefused, err)
}

// isConnectError reports whether a network error occurred while connecting, before the command was sent. That is the
// only case in which the driver adds this label to a network error.
func isConnectError(err error) bool {
	var labeled mongo.LabeledError
	return errors.As(err, &labeled) && labeled.HasErrorLabel("SystemOverloadedError")
}

// contextError is like ctx.Err, but also recognizes a deadline that is about to expire. Shortly before the deadline,
// the driver stops sending commands and the server aborts those that are running.
func contextError(ctx context.Context, err error) error {
	deadline, ok := ctx.Deadline()
	if !ok || ctx.Err() != nil {
		return ctx.Err()
	}
	var server mongo.ServerError
	stopped := errors.As(err, &server) && server.HasErrorCode(codeMaxTimeExpired)
	notSent := errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), "not sent to server")
	if stopped || notSent || !time.Now().Before(deadline) {
		return context.DeadlineExceeded
	}
	return nil
}

// isDriverRefusal reports whether the driver rejected a command's arguments without sending it.
func isDriverRefusal(err error) bool {
	var marshal mongo.MarshalError
	var argument mongo.InvalidArgumentError
	return errors.As(err, &marshal) || errors.As(err, &argument)
}

const shardedLookupAdvice = "Rheo's log is sharded, which needs MongoDB 6.0 or later; upgrade the cluster"

func (m *mongoStore) convertServerError(err error, server mongo.ServerError, write bool) error {
	has := func(codes ...int) bool { return slices.ContainsFunc(codes, server.HasErrorCode) }
	switch {
	case server.HasErrorLabel("NoWritesPerformed"), has(codesNotDone...) && !hasConcernError(err):
		return storeparts.BusyError("MongoDB", err)
	case hasConcernError(err):
		return fmt.Errorf("%w: too few MongoDB servers confirmed the write in time; repeat the call: %w", rheo.ErrAmbiguous, err)
	case has(codeAuthenticationFailed):
		return refusedLogin(err)
	case has(codeUnauthorized):
		return fmt.Errorf("%w: your MongoDB user needs the role readWrite on the database %q: %w", rheo.ErrRefused, m.database.Name(), err)
	case has(codeDocumentTooLarge, codeMessageTooLarge):
		return fmt.Errorf("%w: the data does not fit into a MongoDB document of 16 MB; use smaller batches: %w", rheo.ErrInvalid, err)
	case has(codeTooLargeForCache):
		return fmt.Errorf("%w: the transaction is too large for MongoDB's cache; split it into smaller transactions, "+
			"append more events per call, or give the server a larger cache: %w", rheo.ErrInvalid, err)
	case has(codeShardedLookup):
		return fmt.Errorf("%w: %s: %w", rheo.ErrRefused, shardedLookupAdvice, err)
	case has(codesRefused...):
		return fmt.Errorf("%w: MongoDB returned an error: %w", rheo.ErrRefused, err)
	}
	return storeparts.UnknownError("MongoDB", write, err)
}

// markAmbiguous wraps err in ErrAmbiguous if the call may have changed something before it failed.
func markAmbiguous(err error, mayHaveChanged bool) error {
	if err == nil || !mayHaveChanged || errors.Is(err, rheo.ErrAmbiguous) {
		return err
	}
	return fmt.Errorf("%w: the call failed halfway and may have changed something; repeat it: %w", rheo.ErrAmbiguous, err)
}

// mayHaveWritten reports whether a write may have been applied even though the driver returned err.
func (m *mongoStore) mayHaveWritten(ctx context.Context, err error) bool {
	return errors.Is(m.writeError(ctx, err), rheo.ErrAmbiguous)
}

// hasConcernError reports whether a write was applied but not confirmed by a majority of servers.
func hasConcernError(err error) bool {
	var one mongo.WriteException
	var bulk mongo.BulkWriteException
	return errors.As(err, &one) && one.WriteConcernError != nil || errors.As(err, &bulk) && bulk.WriteConcernError != nil
}

// onlyDuplicates reports whether a write failed with duplicate key errors and nothing else.
func onlyDuplicates(err error) bool {
	var bulk mongo.BulkWriteException
	if !errors.As(err, &bulk) {
		return mongo.IsDuplicateKeyError(err) && !hasConcernError(err)
	}
	if bulk.WriteConcernError != nil || len(bulk.WriteErrors) == 0 {
		return false
	}
	return !slices.ContainsFunc(bulk.WriteErrors, func(e mongo.BulkWriteError) bool { return e.Code != codeDuplicateKey })
}

// maxLostReplies is how many times a write is retried after its reply was lost.
const maxLostReplies = 3

// backoff delays the retries of a call that has lost a race with another writer. Unlike timing.Conflicts, it never
// waits longer after slow tries, because untilGapEnds relies on its limit.
type backoff struct{ tries int }

// wait returns immediately the first time, and after that uses exponential backoff with full jitter.
func (p *backoff) wait(ctx context.Context) error {
	p.tries++
	if p.tries == 1 {
		return nil
	}
	longest := timing.ConflictBackoff.Longest(p.tries + 1)
	return timing.Sleep(ctx, rand.N(longest))
}
