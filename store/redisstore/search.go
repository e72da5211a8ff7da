package redisstore

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// A search by time skips blocks of events whose timestamps are all outside its range. To do so, it needs each block's
// time mark: its oldest and newest timestamp. This file reads, measures and saves those marks, and
// docs/design/search.md explains the search itself.
//
// Marks are a cache. A missing or overly wide mark only costs time, but one that is too narrow hides events. See
// read_marks.lua for the stored format.

var (
	readMarksScript   = loadScript("read_marks")
	measureMarkScript = loadScript("measure_mark")
	saveMarksScript   = loadScript("save_marks")
)

// OpenLog implements [rheo.Searcher].
func (s *Store) OpenLog(ctx context.Context, stream string) (rheo.SearchLog, error) {
	found, err := s.own.loadStream(ctx, stream, "")
	if err != nil {
		return nil, err
	}
	return searchLog{s.own, found}, nil
}

// searchLog implements [rheo.SearchLog].
type searchLog struct {
	rs     *redisStore
	stream *stream
}

func (l searchLog) StreamID() string { return l.stream.identity }

// MeasuresCheaply returns false, because reading an entry in a script costs almost as much as appending one.
func (l searchLog) MeasuresCheaply() bool { return false }

func (l searchLog) HasIndexFor(_ context.Context, r store.QueryRequest) (bool, error) {
	plan := storequery.PlanQuery(r, 0)
	return l.stream.config.IndexKeys && plan.Keys() != nil, nil
}

// ReadMarks estimates missing marks from the log, where each entry records the latest timestamp so far.
func (l searchLog) ReadMarks(ctx context.Context, blocks []store.Block) (marks []store.TimeMark, err error) {
	const blocksInScript = 64
	byPartition := make(map[int][]store.Block)
	for _, b := range blocks {
		byPartition[b.Partition] = append(byPartition[b.Partition], b)
	}
	var calls []*call
	var asked [][]store.Block // the blocks of each call
	for partition, own := range byPartition {
		k := &l.stream.partitions[partition]
		for some := range slices.Chunk(own, blocksInScript) {
			var args []any
			for _, b := range some {
				args = append(args, b.First, b.Last)
			}
			calls = append(calls, newCall(readMarksScript, []string{k.meta, k.log, l.stream.timeMarksKey(partition)}, args...))
			asked = append(asked, some)
		}
	}
	if _, err := l.rs.runCalls(ctx, readOnly, calls...); err != nil {
		return nil, err
	}
	for i, c := range calls {
		texts, _ := c.reply.([]any)
		if len(texts) != len(asked[i]) {
			return nil, readMarksScript.unexpectedReply()
		}
		for j, b := range asked[i] {
			if mark, ok := decodeMark(b, texts[j]); ok {
				marks = append(marks, mark)
			}
		}
	}
	return marks, nil
}

func decodeMark(b store.Block, reply any) (mark store.TimeMark, ok bool) {
	// A saved mark is "first last oldest newest". Any other reply is just an upper bound.
	const memberFields = 4
	text, _ := reply.(string)
	fields := strings.Fields(text)
	if len(fields) == memberFields {
		return store.TimeMark{Block: b, Oldest: parseInt(fields[2]), Newest: parseInt(fields[3])}, true
	}
	latest, err := strconv.ParseInt(text, 10, 64)
	return store.TimeMark{Block: b, Oldest: math.MinInt64, Newest: latest, IsEstimate: true}, err == nil
}

func (l searchLog) MeasureMarks(ctx context.Context, blocks []store.Block) (marks []store.TimeMark, err error) {
	calls := make([]*call, len(blocks))
	for i, b := range blocks {
		k := &l.stream.partitions[b.Partition]
		calls[i] = newCall(measureMarkScript, []string{k.meta, k.log}, b.First, b.Last)
	}
	if _, err := l.rs.runCalls(ctx, readOnly, calls...); err != nil {
		return nil, err
	}
	for i, c := range calls {
		times, isInLog := c.reply.([]any)
		if !isInLog { // the block extends past the end of the partition, so its mark could still change
			continue
		}
		mark := store.EmptyMark(blocks[i])
		for _, text := range times {
			mark.Include(parseInt(text))
		}
		marks = append(marks, mark)
	}
	return marks, nil
}

func (l searchLog) SaveMarks(ctx context.Context, marks []store.TimeMark) error {
	var calls []*call
	for partition, own := range storeparts.GroupMarks(marks) {
		var args []any
		for _, m := range own {
			args = append(args, m.Last, fmt.Sprintf("%d %d %d %d", m.First, m.Last, m.Oldest, m.Newest))
		}
		calls = append(calls, newCall(saveMarksScript, []string{l.stream.partitions[partition].meta, l.stream.timeMarksKey(partition)}, args...))
	}
	_, err := l.rs.runCalls(ctx, mayChange, calls...)
	return err
}
