package storeparts

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// A lease is passed to the consumer and back as a string. The lease on event 4351 in partition 2 might have the ID
// "9f3c0a17d2e45b68-2-4351". The first part is the claim (the fetch's fencing token), which the ledger checks when the
// lease is renewed or settled.

// claimDigits is the number of hexadecimal digits that the claim takes up in a lease ID. The rest of the ID after the
// first dash is the lease's receipt. Fetch.Deliveries builds these IDs, and pgstore builds its own in the same format.
const claimDigits = 16

// newClaim returns a unique fencing token for a fetch. The token is random because a counter would repeat if the store
// lost its last writes in a crash, making old leases indistinguishable from new ones. Package delivery overwrites some
// of the bits; see init in fetch.go.
func newClaim() uint64 {
	for {
		if claim := rand.Uint64(); claim != 0 {
			return claim
		}
	}
}

func leasePrefix(b []byte, claim uint64, partition int) []byte {
	const hex = "0123456789abcdef"
	for shift := 60; shift >= 0; shift -= 4 {
		b = append(b, hex[claim>>shift&0xf])
	}
	return append(strconv.AppendInt(append(b, '-'), int64(partition), 10), '-')
}

// ParseLease returns a lease's partition, and the reference that identifies it in the ledger. It returns
// [rheo.ErrStaleLease] if the lease cannot be valid.
func ParseLease(l *store.Lease, partitions int) (partition int, ref ledger.Ref, err error) {
	return new(leaseParser).parseLease(l, partitions)
}

// leaseParser caches the last claim that it parsed, because consecutive leases in a request usually share a claim.
type leaseParser struct {
	digits string
	claim  uint64
}

func (lp *leaseParser) parseLease(l *store.Lease, partitions int) (partition int, ref ledger.Ref, err error) {
	if len(l.ID) < claimDigits+4 || l.ID[claimDigits] != '-' {
		return 0, ledger.Ref{}, ErrLeaseLost
	}
	if digits := l.ID[:claimDigits]; digits != lp.digits {
		claim, err := strconv.ParseUint(digits, 16, 64)
		if err != nil {
			return 0, ledger.Ref{}, ErrLeaseLost
		}
		lp.digits = digits
		lp.claim = claim
	}
	receipt := l.ID[claimDigits+1:]
	p, s, _ := strings.Cut(receipt, "-")
	partition, errPartition := strconv.Atoi(p)
	sequence, errSequence := strconv.ParseInt(s, 10, 64)
	if errPartition != nil || errSequence != nil || partition < 0 || partition >= partitions {
		return 0, ledger.Ref{}, ErrLeaseLost
	}
	if l.Receipt != receipt {
		return 0, ledger.Ref{}, fmt.Errorf("%w: %w", rheo.ErrStaleLease, store.ErrReceiptMismatch)
	}
	return partition, ledger.Ref{Sequence: sequence, Claim: lp.claim, Alone: l.Alone}, nil
}

// ErrLeaseLost is the result of renewing or settling a lease that is no longer valid.
var ErrLeaseLost = fmt.Errorf("%w: the event was settled, delivered to another consumer after the lease had expired, or replayed", rheo.ErrStaleLease)
