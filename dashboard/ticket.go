package dashboard

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
)

// Every form that changes something carries a ticket, which works once. Redeeming it adds a record to the store by
// compare-and-swap, so all instances of the dashboard agree. Like timelines, these records belong to no group.
//
// The record then holds the action's result until the next page has shown it.

const (
	ticketField  = "ticket" // the form field
	messageField = "done"   // the URL parameter of the page that shows the result
	// A record outlives its ticket by more than clocks differ.
	ticketLifetime = 24 * time.Hour
	recordLifetime = 2 * ticketLifetime
)

var (
	errRedeemed = fmt.Errorf("%w: this form has already been sent, and it works only once", rheo.ErrConflict)
	errExpired  = fmt.Errorf("%w: this form is incomplete or more than a day old; go back and start again", rheo.ErrInvalid)
)

// A ticket is the time at which it was issued, a dash, and a text that makes it unique.
type ticket string

func newTicket() ticket { return ticket(fmt.Sprint(time.Now().Unix(), "-", rand.Uint64())) }

// newSteadyTicket is for a button on a live page, which would be sent again every second if its ticket were random.
func newSteadyTicket(subject string) ticket {
	return ticket(fmt.Sprint(time.Now().Truncate(time.Minute).Unix(), "-", fingerprint(subject)))
}

// fingerprint returns a short hash, with which a form can tell whether something has changed.
func fingerprint(text string) string { return strconv.FormatInt(hashText(text), 36) }

func hashText(text string) int64 {
	sum := sha256.Sum256([]byte(text))
	return int64(binary.BigEndian.Uint64(sum[:]) >> 1)
}

func (t ticket) recordID() int64 { return hashText("dashboard ticket " + string(t)) }

// tickets keeps the records in the store, or in this process if a custom store can't keep them.
type tickets struct {
	keeper store.LimitKeeper
	mu     sync.Mutex
	local  map[int64]store.LimitRecord
}

func newTickets(client *rheo.Client) *tickets {
	return &tickets{keeper: rheohook.Funcs.LimitKeeperOf(client), local: make(map[int64]store.LimitRecord)}
}

// redeem returns nil for a ticket at most once.
func (ts *tickets) redeem(ctx context.Context, t ticket) error {
	issued, _, _ := strings.Cut(string(t), "-")
	seconds, err := strconv.ParseInt(issued, 10, 64)
	if err != nil || time.Since(time.Unix(seconds, 0)).Abs() > ticketLifetime {
		return errExpired
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout) // or the action could run long after the user has given up
	defer cancel()
	isStored, err := ts.write(ctx, t, 0, "")
	if err != nil { // even if the record was stored, the action hasn't begun
		return fmt.Errorf("%w: cannot note the confirmation; go back and try again: %s", rheo.ErrUnavailable, err.Error())
	}
	if !isStored {
		return errRedeemed
	}
	const fewRecords = 100
	_, _ = ts.keeper.RemoveLimits(ctx, store.LimitGroup{}, fewRecords) // the next action tries again
	return nil
}

// saveMessage stores the result of a redeemed ticket's action, and reports whether that has worked.
func (ts *tickets) saveMessage(ctx context.Context, t ticket, message string) bool {
	isStored, _ := ts.write(ctx, t, ts.read(ctx, t).Version, message)
	return isStored
}

// takeMessage returns a saved message once, because a later page can't know whether it is still true.
func (ts *tickets) takeMessage(ctx context.Context, t ticket) string {
	if t == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	record := ts.read(ctx, t)
	if record.Value != "" {
		_, _ = ts.write(ctx, t, record.Version, "") // at worst, a reload repeats the message
	}
	return record.Value
}

// write stores the ticket's record if it has the given version, or if it is missing.
func (ts *tickets) write(ctx context.Context, t ticket, replaces int64, message string) (isStored bool, err error) {
	now := time.Now()
	record := store.LimitRecord{ID: t.recordID(), Version: 1 + rand.Int64N(1<<62), Expires: now.Add(recordLifetime).UnixMicro(), Value: message}
	stored, err := ts.keeper.SwapLimits(ctx, store.LimitGroup{}, []store.LimitSwap{{LimitRecord: record, Replaces: replaces}})
	if !lacksRecords(err) {
		return err == nil && stored[0], err
	}
	ts.mu.Lock()
	defer ts.mu.Unlock()
	maps.DeleteFunc(ts.local, func(_ int64, r store.LimitRecord) bool { return r.Expires < now.UnixMicro() })
	if ts.local[record.ID].Version != replaces {
		return false, nil
	}
	ts.local[record.ID] = record
	return true, nil
}

// read returns the zero value if the record is missing or can't be read.
func (ts *tickets) read(ctx context.Context, t ticket) store.LimitRecord {
	records, _, _ := ts.keeper.ReadLimits(ctx, store.ReadLimitsRequest{IDs: []int64{t.recordID()}})
	if len(records) > 0 {
		return records[0]
	}
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return ts.local[t.recordID()]
}

func lacksRecords(err error) bool {
	return errors.Is(err, rheo.ErrUnsupported) || errors.Is(err, rheo.ErrNotFound)
}
