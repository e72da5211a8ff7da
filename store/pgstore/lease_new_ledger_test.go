package pgstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/testservers"
	"github.com/rheo-go/rheo/store/ledger"
)

var consumerNames = []string{"", "a", "b", "ab", "é", strings.Repeat("long ", 40)}

const someTime = 1_800_000_000_000_000

// newRandomLedger returns a ledger in which nothing is due at someTime. Some have missed events, or reasons that equal the name of a consumer.
func newRandomLedger(random *rand.Rand) *ledger.Ledger {
	l := ledger.New(random.Int64N(1 << random.IntN(40)))
	if random.IntN(4) == 0 {
		l.AddMissed(random.Int64N(1000))
	}
	for range random.IntN(6) {
		claim := newRandomClaim(random, l)
		claim.Max = min(claim.Max, 8)
		first := l.Cursor() + 1
		l.Claim(claim)
		for sequence := first; sequence <= l.Cursor(); sequence++ {
			settlement := ledger.Settlement{Ref: ledger.Ref{Sequence: sequence, Claim: claim.ID}, Outcome: ledger.Ack}
			switch random.IntN(4) {
			case 0:
				continue
			case 1:
				settlement.Outcome = ledger.Nack
				settlement.NotBefore = someTime + 1 + random.Int64N(1e9)
				settlement.Reason = consumerNames[random.IntN(len(consumerNames))]
			}
			l.Settle([]ledger.Settlement{settlement}, 0)
		}
	}
	return l
}

func newRandomClaim(random *rand.Rand, l *ledger.Ledger) ledger.Claim {
	return ledger.Claim{
		ID: random.Uint64() | 1, Consumer: consumerNames[random.IntN(len(consumerNames))],
		Now: someTime, Expires: someTime + 1 + random.Int64N(1<<random.IntN(36)),
		Max: 1 + random.IntN(1<<random.IntN(11)), First: 1, High: l.Cursor() + 10_000,
	}
}

// The function add_leases writes the same bytes as package ledger, and the same tail.
func TestDatabaseEncodesLeasesAsGoDoes(t *testing.T) {
	t.Parallel()
	conn, err := pgx.Connect(t.Context(), testservers.Postgres(t).Database(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.WithoutCancel(t.Context())) })
	for _, m := range (names{prefix: "rheo_"}).allMigrations(false) {
		if _, err := conn.Exec(t.Context(), m.sql); err != nil {
			t.Fatal(err)
		}
	}

	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		l := newRandomLedger(random)
		before, tailBefore := l.MarshalWithTail()
		var leases []string
		for range 1 + random.IntN(3) {
			claim := newRandomClaim(random, l)
			first := l.Cursor() + 1
			l.Claim(claim)
			leases = append(leases, fmt.Sprintf(`{"from": %d, "to": %d, "expires": %d, "claim": %q, "consumer": %q}`, first, l.Cursor(), claim.Expires,
				hex.EncodeToString(binary.LittleEndian.AppendUint64(nil, claim.ID)), hex.EncodeToString([]byte(claim.Consumer))))
		}
		tailText, err := json.Marshal(tailBefore)
		if err != nil {
			t.Fatal(err)
		}

		var got []byte
		var gotTail ledger.Tail
		const query = "SELECT ledger, tail FROM rheo_add_leases($1, $2::text::jsonb, $3::text::jsonb)"
		err = conn.QueryRow(t.Context(), query, before, string(tailText), "["+strings.Join(leases, ",")+"]").Scan(&got, &gotTail)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		want, wantTail := l.MarshalWithTail()
		if !bytes.Equal(got, want) {
			t.Fatalf("seed %d: the database has added %s to\n%x, and made\n%x, want\n%x", seed, leases, before, got, want)
		}
		if len(gotTail.Strings) == 0 {
			gotTail.Strings = nil
		}
		if !reflect.DeepEqual(gotTail, wantTail) {
			t.Fatalf("seed %d: the tail is %+v, want %+v", seed, gotTail, wantTail)
		}
	}
}
