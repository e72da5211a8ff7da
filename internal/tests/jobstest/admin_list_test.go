package jobstest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

func TestFilterSelectsMembersAndPriorities(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		m := b.openMailer(jobs.Low)
		queue := m.Stream().Name()
		low := jobs.Request{Event: jobs.WithPriority(Export.New("low", ""), jobs.Low)}
		last, _ := m.addBatch(Import.New("last", ""), jobs.Request{Event: Export.New("erased", "")}, low, tomorrow("later"))
		m.add(Export.New("other", ""))
		_, err := m.EraseKeys(t.Context(), "erased")
		must(t, err)
		_, err = m.Stream().Append(t.Context(), Export.New("appended", ""))
		must(t, err)
		expectKeys := func(filter jobs.Filter, want ...string) {
			t.Helper()
			var keys []string
			for r, err := range b.admin().Query(t.Context(), filter) {
				must(t, err)
				keys = append(keys, r.Key)
			}
			slices.Sort(keys)
			expect(t, fmt.Sprintf("%q", keys), fmt.Sprintf("%q", want))
			tallies, err := b.admin().Tally(t.Context(), filter, 10)
			must(t, err)
			expect(t, tallies[jobs.Waiting].Count+tallies[jobs.Queued].Count+tallies[jobs.Cancelled].Count, len(want))
		}
		normal := []string{queue + ":normal"}
		expectKeys(jobs.Filter{BatchID: last}, "", "later", "low")
		expectKeys(jobs.Filter{BatchID: last, Filter: rheo.Filter{Keys: []string{"low", "other", "last"}}}, "low")
		expectKeys(jobs.Filter{BatchID: last + "\x00"})
		expectKeys(jobs.Filter{Streams: normal}, "", "last", "later", "other")

		tallies, err := b.admin().Tally(t.Context(), jobs.Filter{Filter: rheo.Filter{Keys: []string{"low", "later", "other", "last"}}, Group: "workers"}, 2)
		must(t, err)
		expect(t, tallies[jobs.Queued], jobs.Tally{Count: 2, IsPartial: true})
		expect(t, tallies[jobs.Waiting], jobs.Tally{Count: 1})
		expect(t, b.apply(b.admin().PlanCancel(t.Context(), jobs.Filter{BatchID: last})), "2 of 2")

		b.newQueue(normal[0], "workers", nil, nil, nil).insertNew("namesake")
		expectKeys(jobs.Filter{Streams: normal}, "namesake")
	})
}

func TestListsHaveResultsUnlessOmitted(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		results := map[string]string{"none": "", "short": "é", "binary": "\xff\x00", "long": strings.Repeat("\xff", 70_000)}
		for key := range results {
			b.insertNew(key)
		}
		b.drain(func(ctx context.Context, d *rheo.Delivery, _ string) error {
			jobs.SetProgress(ctx, "done")
			jobs.SetResult(ctx, results[d.Key])
			return nil
		})
		for _, omits := range []bool{false, true} {
			filter := jobs.Filter{OmitResults: omits}
			queried, err := rheo.Collect(b.admin().Query(t.Context(), filter))
			must(t, err)
			page, _, err := b.admin().Page(t.Context(), filter, "", 10)
			must(t, err)
			expect(t, len(queried)+len(page), 2*len(results))
			for _, r := range slices.Concat(queried, page) {
				want := results[r.Key]
				if omits {
					want = ""
				}
				if r.Result != want || r.Progress != "done" {
					t.Errorf("with OmitResults %v, the job %s has the result %.20q and the progress %q", omits, r.Key, r.Result, r.Progress)
				}
			}
		}
	})
}
