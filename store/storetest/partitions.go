package storetest

import (
	_ "embed"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

func keyDecidesPartition(s *subject) {
	const n = 5
	s.createStream(n)
	partitionOf := func(key string) int {
		s.Helper()
		p, err := s.stream.PartitionOf(s.Context(), key)
		s.noError(err)
		return p
	}
	for i := range 40 {
		key := fmt.Sprint("key-", i)
		id := fmt.Sprint("id-", i)
		byKey := rheo.Event{ID: id, Key: key, Partition: (partitionOf(key) + 1) % n} // Append ignores Partition
		byID := rheo.Event{ID: id + "x"}
		equal(s, "partition by key", s.appendEvents(byKey)[0].Partition, partitionOf(key))
		equal(s, "partition by ID", s.appendEvents(byID)[0].Partition, partitionOf(byID.ID))
		equal(s, "partition chosen with AppendTo", s.appendTo(byKey.Partition, byKey)[0].Partition, byKey.Partition)
		s.appendEvents(byKey, byID) // duplicates, because they go to the same partitions again
	}
	total := 0
	for p := range n {
		for _, e := range s.readPartition(p) {
			equal(s, "partition of an event read", e.Partition, p)
			total++
		}
	}
	equal(s, "events", total, 120)
}

//go:embed testdata/phash2.tsv
var phash2Vectors string

// The test vectors are the results of Erlang/OTP's phash2. The file's first line says how they were generated.
func partitionsAsInErlang(s *subject) {
	checked := 0
	for line := range strings.Lines(phash2Vectors) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		raw, err := hex.DecodeString(fields[0])
		s.noError(err)
		n, errN := strconv.Atoi(fields[1])
		want, errWant := strconv.Atoi(fields[2])
		s.noError(errors.Join(errN, errWant))
		key := string(raw)
		if n <= 64 && key != "" && len(key) <= store.MaxKeyBytes && utf8.ValidString(key) && !strings.Contains(key, "\x00") {
			equal(s, fmt.Sprintf("partition of %x among %d", key, n), s.appendByKey(key, n), want)
			checked++
		}
	}
	if checked < 100 {
		s.Fatalf("only %d keys were checked", checked)
	}
}

// appendByKey appends an event to a stream with n partitions, and returns the event's partition.
func (s *subject) appendByKey(key string, n int) int {
	s.Helper()
	stream, err := s.client.EnsureStream(s.Context(), fmt.Sprint("partitions-", n), &rheo.StreamConfig{Partitions: n})
	s.noError(err)
	stored, err := stream.Append(s.Context(), rheo.Event{Key: key})
	s.noError(err)
	return stored[0].Partition
}
