package storekit

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// A lease travels to the consumer and back as a text. For event 4351 of partition 2, its ID is
// "9f3c0a17d2e45b68-2-4351". The first part is the claim, which the ledger compares when the lease is renewed or
// settled.

// The ID of a lease is the claim in 16 hexadecimal digits, the partition and the sequence, joined by dashes. The
// receipt is the part after the claim. Fetch.Deliveries completes the ID, and pgstore builds such IDs itself, too.
const claimDigits = 16

// newClaim returns a number that no other fetch has. It is random and not counted: a store that loses its last writes in a crash
// would count to the same number again, and could not tell an old lease from a new one. Package delivery overwrites
// some bits (init in fetch.go).
func newClaim() uint64 {
	for {
		if claim := rand.Uint64(); claim != 0 {
			return claim
		}
	}
}

// leasePrefix returns what the IDs of a claim's leases in a partition have before their sequence.
func leasePrefix(b []byte, claim uint64, partition int) []byte {
	const hex = "0123456789abcdef"
	for shift := 60; shift >= 0; shift -= 4 {
		b = append(b, hex[claim>>shift&0xf])
	}
	return append(strconv.AppendInt(append(b, '-'), int64(partition), 10), '-')
}

// ParseLease returns the partition of a lease, and what the ledger needs to find it. If the lease cannot be valid, it returns [rheo.ErrStaleLease].
func ParseLease(l *store.Lease, partitions int) (partition int, ref ledger.Ref, err error) {
	return new(leaseParser).parseLease(l, partitions)
}

// leaseParser reads the leases of one request. Most have the same claim as the one before. The zero value is ready.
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
	place := l.ID[claimDigits+1:]
	p, s, _ := strings.Cut(place, "-")
	partition, errPartition := strconv.Atoi(p)
	sequence, errSequence := strconv.ParseInt(s, 10, 64)
	if errPartition != nil || errSequence != nil || partition < 0 || partition >= partitions {
		return 0, ledger.Ref{}, ErrLeaseLost
	}
	if l.Receipt != place {
		return 0, ledger.Ref{}, fmt.Errorf("%w: %w", rheo.ErrStaleLease, store.ErrReceiptMismatch)
	}
	return partition, ledger.Ref{Sequence: sequence, Claim: lp.claim, Alone: l.Alone}, nil
}

// ErrLeaseLost is the result of a renew or settle for a lease that is no longer valid.
var ErrLeaseLost = fmt.Errorf("%w: the event was settled, delivered to another consumer after the lease had expired, or replayed", rheo.ErrStaleLease)
