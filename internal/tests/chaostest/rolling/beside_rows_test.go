//go:build !released

package rolling

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// A service that knows only ledgers shares a stream with a group in rows.
func TestReleaseBesideRows(t *testing.T) {
	if *storesFlag == "" {
		t.Skip("it builds the last release; run make rolling-deploy")
	}
	if strings.Contains(*storesFlag, "postgres") {
		t.Run("postgres", testBesidePostgres)
	}
	if strings.Contains(*storesFlag, "mysql") {
		t.Run("mysql", testBesideMySQL)
	}
}

func testBesideMySQL(t *testing.T) {
	b := newBeside(t, "mysql", mysqlLedgersRelease)
	// Only its lease row knows that event 1 is finished, and its lease is over.
	first, _, err := b.store.Fetch(t.Context(), store.FetchRequest{Stream: "orders", Group: orderedGroup, Max: 1, LeaseDuration: time.Microsecond})
	noError(t, err)
	tx, err := b.db.BeginTx(t.Context(), nil)
	noError(t, err)
	bound, err := b.joinTx(tx).Bind(b.store)
	noError(t, err)
	noError(t, errors.Join(settleOne(t.Context(), bound, first[0], store.Settlement{Outcome: store.Acknowledge}), tx.Commit()))

	b.checkRefusals("fetch", "replay", "seek", "erase")
	b.call("append", "")
	b.call("consume its own group", `["e1","e2","e3","e4","e5","e6","e7","e8","late"]`)
	b.call("unfinished", "9")
	b.call("trim", "")
	_, err = b.store.(*mysqlstore.Store).Switch(t.Context(), mysqlstore.Ledgers)
	noError(t, err)
	b.call("fetch", `["e2","e3","e4","e5","e6","e7","e8","late"]`)
}

func testBesidePostgres(t *testing.T) {
	b := newBeside(t, "postgres", ledgersRelease)
	b.call("append", "")
	b.call("consume its own group", `["e1","e2","e3","e4","e5","e6","e7","e8","late"]`)

	// Events 2 and 3 wait for a retry, 4 and 5 are in flight, and 6 waits behind 2.
	deliveries := b.fetch(5)
	b.settle(deliveries[0], store.Acknowledge)
	b.settle(deliveries[1], store.Retry)
	b.settle(deliveries[2], store.Retry)
	b.checkDue(`["e7","e8","late"]`)
	b.checkRefusals("fetch", "replay", "seek")
	unfinished, err := strconv.Atoi(b.output("unfinished"))
	if err != nil || unfinished < 5 {
		t.Errorf("the release counts %d unfinished events, %v; want 5 or more", unfinished, err)
	}

	b.call("trim", "")
	b.call("erase", "2")
	b.call("pause", "")
	b.settle(deliveries[3], store.Release)
	b.checkDue(`[]`)
	b.call("drop the order", "")
	b.checkDue(`["e4","e6"]`)
	_, err = b.billing.RetryNow(t.Context())
	noError(t, err)
	b.checkDue(`["e2"]`)
	info, err := b.billing.Info(t.Context())
	if err != nil || info.Unfinished != 0 || info.Missed != 0 {
		t.Errorf("%d events are unfinished, and %d were missed: %v", info.Unfinished, info.Missed, err)
	}

	b.call("append", "")
	b.call("delete", "")
	var left int
	noError(t, b.shop.db.QueryRowContext(t.Context(), "SELECT count(*) FROM rheo_cursors").Scan(&left))
	if left != 0 {
		t.Errorf("the deletion has left %d cursors", left)
	}
}

// beside is the service with the present code.
type beside struct {
	*testing.T
	shop
	place   place
	release string
	billing *rheo.Group
}

func newBeside(t *testing.T, storeName, release string) *beside {
	t.Helper()
	ctx := t.Context()
	b := &beside{T: t, place: startServers(t, storeName), release: buildRelease(t, release)}
	noError(t, b.openStore(ctx, b.place))
	t.Cleanup(func() { noError(t, errors.Join(b.store.(io.Closer).Close(), b.db.Close())) })
	orders, err := rheo.New(b.store, nil).EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 1, MaxEvents: 1})
	noError(t, err)
	b.billing, err = orders.EnsureGroup(ctx, orderedGroup, &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	noError(t, err)
	for n, key := range strings.Split("abcdebfg", "") {
		_, err = orders.Append(ctx, rheo.Event{ID: fmt.Sprint("e", n+1), Key: key})
		noError(t, err)
	}
	return b
}

func (b *beside) run(call string) (stdout, stderr string, err error) {
	var log bytes.Buffer
	cmd := exec.CommandContext(b.Context(), b.release)
	cmd.Env = append(os.Environ(), placeVariable+"="+string(rheo.JSON(b.place)), callVariable+"="+call)
	cmd.Stderr = &log
	out, err := cmd.Output()
	return string(out), log.String(), err
}

func (b *beside) output(call string) string {
	b.Helper()
	stdout, stderr, err := b.run(call)
	if err != nil {
		b.Fatalf("%s: %v\n%s", call, err, stderr)
	}
	return stdout
}

func (b *beside) call(call, want string) {
	b.Helper()
	if got := b.output(call); got != want {
		b.Errorf("%s: got %s, want %s", call, got, want)
	}
}

func (b *beside) checkRefusals(calls ...string) {
	for _, call := range calls {
		_, stderr, err := b.run(call)
		b.Logf("%s: %s", call, stderr)
		if err == nil || !strings.Contains(stderr, "rheo switch ledgers") || strings.Contains(stderr, "restore") {
			b.Errorf("%s: %v; want a refusal that names the command and advises no restore", call, err)
		}
	}
}

func (b *beside) fetch(n int) []*rheo.Delivery {
	deliveries, _, err := b.store.Fetch(b.Context(), store.FetchRequest{Stream: "orders", Group: orderedGroup, Max: n, LeaseDuration: time.Hour})
	noError(b.T, err)
	return deliveries
}

func (b *beside) settle(d *rheo.Delivery, outcome store.Outcome) {
	b.Helper()
	how := store.Settlement{Outcome: outcome}
	if outcome == store.Retry {
		how.Delay = time.Hour
	}
	noError(b.T, settleOne(b.Context(), b.store, d, how))
}

func (b *beside) checkDue(want string) {
	b.Helper()
	got, err := finishDue(b.Context(), b.store, orderedGroup)
	if err != nil || got != want {
		b.Errorf("the group in rows gets %s, %v; want %s", got, err, want)
	}
}
