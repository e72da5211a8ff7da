package redisstore

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// A settlement or renewal must prove that it comes from the fetch that currently holds the event. A lease ID therefore
// contains a fencing token, which the scripts compare with the stored one:
//
//	0a41f09c3-2-117     token 0a41f09c3, partition 2, sequence 117
//
// This file formats and parses lease IDs. It also merges consecutive leases into runs, so that 100 consecutive
// acknowledgements reach the script as a single range.

// All the leases from one fetch share a token. Tokens are random, because a counter would repeat itself after a crash
// that loses the server's last writes. A token and an attempt count together fit in the 53 bits of a Lua integer.
const (
	tokenBits   = 33
	tokenDigits = 9 // hexadecimal
)

// newToken never returns 0, which is the token of events that aren't leased.
func newToken() uint64 { return 1 + rand.Uint64N(1<<tokenBits-1) }

// leaseID returns a lease's ID and its receipt, which is the ID without the token.
func leaseID(token uint64, partition int, sequence int64) (id, receipt string) {
	buf := make([]byte, 0, tokenDigits+16)
	digits := strconv.FormatUint(token, 16)
	for range tokenDigits - len(digits) {
		buf = append(buf, '0')
	}
	buf = append(append(buf, digits...), '-')
	buf = append(strconv.AppendInt(buf, int64(partition), 10), '-')
	id = string(strconv.AppendInt(buf, sequence, 10))
	return id, id[tokenDigits+1:]
}

type parsedLease struct {
	item      int // the index in the request
	partition int
	token     uint64
	sequence  int64
}

func parseLease(l *store.Lease, partitions int) (parsedLease, error) {
	digits, receipt, _ := strings.Cut(l.ID, "-")
	number, position, _ := strings.Cut(receipt, "-")
	token, errToken := strconv.ParseUint(digits, 16, 64)
	partition, errPartition := strconv.Atoi(number)
	sequence, errSequence := strconv.ParseInt(position, 10, 64)
	isToken := len(digits) == tokenDigits && errToken == nil && token > 0 && token <= 1<<tokenBits
	isPartition := errPartition == nil && partition >= 0 && partition < partitions
	isSequence := errSequence == nil && sequence >= 1 && sequence < maxSequence
	if !isToken || !isPartition || !isSequence { // no fetch of this group could have issued the ID
		return parsedLease{}, storeparts.ErrLeaseLost
	}
	if l.Receipt != receipt {
		return parsedLease{}, fmt.Errorf("%w: %w", rheo.ErrStaleLease, store.ErrReceiptMismatch)
	}
	return parsedLease{partition: partition, token: token, sequence: sequence}, nil
}

// partitionLeases are a request's leases in one partition, sorted by sequence.
type partitionLeases struct {
	partition int
	leases    []parsedLease
}

// splitLeases groups n leases by partition. It omits leases with an invalid ID or receipt, and stores their errors in
// results.
func (g *group) splitLeases(n int, lease func(item int) *store.Lease, results []error) []partitionLeases {
	all := make([]parsedLease, 0, n)
	for item := range n {
		l, err := parseLease(lease(item), len(g.keys))
		if err != nil {
			results[item] = err
			continue
		}
		l.item = item
		all = append(all, l)
	}
	slices.SortStableFunc(all, func(a, b parsedLease) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.sequence, b.sequence))
	})
	var split []partitionLeases
	start := 0
	for i := range all {
		if i+1 == len(all) || all[i+1].partition != all[i].partition {
			split = append(split, partitionLeases{all[i].partition, all[start : i+1]})
			start = i + 1
		}
	}
	return split
}

// eachRun calls f for each run of leases that have consecutive sequences and the same token, and that alike accepts.
func (p *partitionLeases) eachRun(alike func(a, b int) bool, f func(run []parsedLease)) {
	start := 0
	for i, l := range p.leases {
		if i+1 < len(p.leases) {
			next := p.leases[i+1]
			if next.sequence == l.sequence+1 && next.token == l.token && alike(next.item, l.item) {
				continue
			}
		}
		f(p.leases[start : i+1])
		start = i + 1
	}
}

// readRefusals stores an error in results for each lease that settle.lua or renew.lua refused. The reply has one list
// per reason, of 1-based indexes into p.leases. It returns false if the reply is malformed.
func (p *partitionLeases) readRefusals(reply any, results []error) bool {
	reasons := [...]error{storeparts.ErrLeaseLost, storeparts.ErrEarlierOpen, storeparts.ErrGivenUp}
	lists, isList := reply.([]any)
	if isList && len(lists) == 0 { // nothing was refused
		return true
	}
	if len(lists) != len(reasons) {
		return false
	}
	for i, list := range lists {
		for _, index := range leadingIntegers(list) {
			results[p.leases[index-1].item] = reasons[i]
		}
	}
	return true
}
