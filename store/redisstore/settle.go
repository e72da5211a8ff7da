package redisstore

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// Settle records the outcomes of attempts, and Renew extends leases. Both run one script for each partition that the
// leases belong to. The scripts check each lease separately, so one lost lease doesn't fail the others.
//
// The rules are in settle.lua and renew.lua, and this file only encodes their arguments. The one exception is in
// formatAfters, which exempts plain releases from the ordering check.

var (
	settleScript = loadScript("settle")
	renewScript  = loadScript("renew")
)

// Settle implements [rheo.Store].
func (rs *redisStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	g, err := rs.findGroup(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, err
	}
	testTime := rs.testTime()
	lease := func(item int) *store.Lease { return &r.Settlements[item].Lease }
	results, err := rs.changeLeases(ctx, g, len(r.Settlements), lease, func(p *partitionLeases) *call {
		return newSettleCall(g, p, testTime, r.Settlements)
	})
	if err != nil {
		return nil, err
	}
	if storeparts.MakesAvailable(r.Settlements) {
		rs.hubs.Stream(r.Stream).Wake()
	}
	return results, nil
}

func newSettleCall(g *group, p *partitionLeases, testTime string, settlements []store.Settlement) *call {
	args := []any{g.name, testTime}
	alike := func(a, b int) bool {
		x := &settlements[a]
		y := &settlements[b]
		return x.Outcome == y.Outcome && x.Delay == y.Delay && x.Held == y.Held && x.Reason == y.Reason && x.Continues == y.Continues
	}
	p.eachRun(alike, func(run []parsedLease) {
		first, last := run[0], run[len(run)-1]
		s := &settlements[first.item]
		args = append(args, first.token, first.sequence, last.sequence, formatOutcome(s), ceilMillis(s.Delay), formatBool(s.Held), s.Reason,
			formatAfters(run, settlements))
	})
	k := &g.keys[p.partition]
	return newCall(settleScript, []string{k.log, k.state, k.reasons, k.dead, k.batches, k.strikes}, args...)
}

func formatOutcome(s *store.Settlement) string {
	if s.Outcome == store.Release && s.Continues {
		return "continue"
	}
	return string(s.Outcome)
}

// formatAfters encodes each lease's predecessor (Settlement.After), the event that must be finished first. It returns
// "" if there is nothing to check. If any predecessors lie before the run, their range comes first. For the events 10
// to 13, "4-7: 7 0 4 10" means that 10 follows 7, 11 has no predecessor, 12 follows 4, and 13 follows 10.
func formatAfters(run []parsedLease, settlements []store.Settlement) string {
	hasAfter := func(l parsedLease) bool { return settlements[l.item].After != 0 }
	first := &settlements[run[0].item]
	onlyReturnsEvents := first.Outcome == store.Release && !first.Continues // handing events back can't reorder them
	if onlyReturnsEvents || !slices.ContainsFunc(run, hasAfter) {
		return ""
	}
	var text []byte
	var beforeRun []int64
	for _, l := range run {
		after := settlements[l.item].After
		text = append(text, ' ')
		text = strconv.AppendInt(text, after, 10)
		if after != 0 && after < run[0].sequence {
			beforeRun = append(beforeRun, after)
		}
	}
	if len(beforeRun) == 0 {
		return string(text)
	}
	return fmt.Sprintf("%d-%d:%s", slices.Min(beforeRun), slices.Max(beforeRun), text)
}

// Renew implements [rheo.Store].
func (rs *redisStore) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	g, err := rs.findGroup(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, err
	}
	testTime := rs.testTime()
	lease := func(item int) *store.Lease { return &r.Leases[item] }
	results, err := rs.changeLeases(ctx, g, len(r.Leases), lease, func(p *partitionLeases) *call {
		args := []any{g.name, testTime, ceilMillis(r.LeaseDuration)}
		alike := func(a, b int) bool { return r.Leases[a].Alone == r.Leases[b].Alone }
		p.eachRun(alike, func(run []parsedLease) {
			first, last := run[0], run[len(run)-1]
			args = append(args, first.token, first.sequence, last.sequence, formatBool(r.Leases[first.item].Alone))
		})
		k := &g.keys[p.partition]
		return newCall(renewScript, []string{k.log, k.state, k.strikes}, args...)
	})
	if results == nil {
		return nil, err
	}
	return results, nil // if part of a cluster is down, the affected leases have their errors in results
}

// changeLeases runs a script on each partition that the n leases belong to, and returns a result per lease. If only
// some of a cluster's masters are unreachable, it returns both the results and an error.
func (rs *redisStore) changeLeases(
	ctx context.Context, g *group, n int, lease func(item int) *store.Lease, newCall func(*partitionLeases) *call,
) ([]error, error) {
	results := make([]error, n)
	split := g.splitLeases(n, lease, results)
	calls := make([]*call, len(split))
	partitions := make([]int, len(split))
	for i := range split {
		calls[i] = newCall(&split[i])
		partitions[i] = split[i].partition
	}
	succeeded, err := rs.runOnGroup(ctx, mayChange, g, partitions, calls...)
	if err != nil && (succeeded == 0 || !rs.isPartialOutage(err)) {
		return nil, errorAfter(succeeded, err)
	}
	for i, c := range calls {
		if c.err != nil {
			for _, l := range split[i].leases {
				results[l.item] = c.err
			}
			continue
		}
		if !split[i].readRefusals(c.reply, results) {
			return nil, c.script.unexpectedReply()
		}
	}
	return results, errorAfter(succeeded, err)
}
