package cli

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

// An ID can occur in several partitions, so the dashboard's commands name events with --sequence instead.

type sequenceRange struct {
	partition   int
	first, last int64
}

func addSequences(cmd *cobra.Command, to *[]sequenceRange) {
	add := func(list string) error {
		for word := range strings.SplitSeq(list, ",") {
			r, err := parseSequenceRange(strings.TrimSpace(word))
			if err != nil {
				return errors.New("must be a partition and a sequence, such as 0:17, or a list such as 0:17,2:5-9")
			}
			*to = append(*to, r)
		}
		return nil
	}
	cmd.Flags().Var(textFlag{"LIST", add}, "sequence", "events at these partitions and sequences, such as 0:17,2:5-9")
}

func parseSequenceRange(word string) (r sequenceRange, err error) {
	partition, sequences, _ := strings.Cut(word, ":")
	first, last, isRange := strings.Cut(sequences, "-")
	if !isRange {
		last = first
	}
	if r.partition, err = strconv.Atoi(partition); err != nil {
		return r, err
	}
	if r.first, err = strconv.ParseInt(first, 10, 64); err != nil {
		return r, err
	}
	if r.last, err = strconv.ParseInt(last, 10, 64); err != nil {
		return r, err
	}
	if r.partition < 0 || r.last < r.first {
		return r, strconv.ErrRange
	}
	return r, nil
}

// queryRanges returns up to limit matches in the order of the log. An event in several ranges is returned once.
func queryRanges(ctx context.Context, stream *rheo.Stream, filter rheo.Filter, ranges []sequenceRange, limit int) iter.Seq2[rheo.Event, error] {
	ranges = slices.SortedFunc(slices.Values(ranges), func(a, b sequenceRange) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.first, b.first))
	})
	var sources []iter.Seq2[rheo.Event, error]
	covered := make(map[int]int64) // the last sequence of each partition so far
	for _, r := range ranges {
		part := filter
		part.Where = append(slices.Clip(filter.Where),
			rheo.Condition{Field: "partition", Op: "=", Value: r.partition},
			rheo.Condition{Field: "sequence", Op: ">", Value: max(r.first-1, covered[r.partition])},
			rheo.Condition{Field: "sequence", Op: "<=", Value: r.last})
		covered[r.partition] = max(r.last, covered[r.partition])
		sources = append(sources, stream.Query(ctx, part, nil))
	}
	return joinEvents(limit, sources...)
}
