package filestore

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"go.etcd.io/bbolt"
)

// recovery loads streams and groups into memory when the directory is opened.
type recovery struct {
	*directory
	id              storeID
	lastTx          int // the number of the database's last commit
	streamsByNumber map[uint32]*stream
	groupsByNumber  map[uint32]*group
	turn            uint64 // of the claims log
	behind          bool   // the database lacks claims that were applied
	hasOrphans      bool   // it has rows that no ledger names
	deletedGroups   map[uint32]bool
}

// load reads the database and applies the claims log. Then it ends all leases, because the process that had them has ended.
func (r *recovery) load(ctx context.Context) error {
	if err := r.loadDatabase(); err != nil {
		return err
	}
	for _, s := range r.streamsByNumber {
		for _, p := range s.partitions {
			if err := p.loadRecentIDs(ctx, r.db); err != nil {
				return err
			}
		}
	}
	if err := r.applyClaims(); err != nil {
		return err
	}
	now := r.currentTime().UnixMicro()
	r.forEachProgress(func(pr *progress) { pr.ledger.ExpireAll(now) })
	return nil
}

func (r *recovery) loadDatabase() error {
	var place string
	err := r.db.view(func(tx *bbolt.Tx) error {
		r.lastTx = tx.ID()
		for _, step := range []struct {
			place string
			load  func(*bbolt.Tx) error
		}{
			{"its streams", r.loadStreams},
			{"its partitions", r.loadPartitions},
			{"its groups", r.loadGroups},
			{"its ledgers", r.loadLedgers},
			{"its deletions", r.loadDeletions},
			{"its waiting events", r.checkRows},
			{"its dead letters", r.countDeadLetters},
			{"its kept events", checkKept},
		} {
			place = step.place
			if err := step.load(tx); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return r.db.damageError(err, "%s", place)
	}
	return nil
}

// forEachCounted calls f with each entry of a bucket, and checks that none is missing.
func forEachCounted(tx *bbolt.Tx, name []byte, f func(k, v []byte) error) error {
	bucket, err := findBucket(tx, name)
	if err != nil {
		return err
	}
	n := uint64(0)
	err = bucket.ForEach(func(k, v []byte) error {
		n++
		return f(k, v)
	})
	if err == nil && n != bucket.Sequence() {
		err = fmt.Errorf("it has %d of %d entries", n, bucket.Sequence())
	}
	return err
}

func (r *recovery) loadStreams(tx *bbolt.Tx) error {
	return forEachCounted(tx, streamsBucket, func(k, v []byte) error {
		s, err := decodeStream(k, v, r.watchers)
		if err != nil {
			return err
		}
		r.streamsByNumber[s.number] = s
		r.streams.Store(s.name, s)
		return nil
	})
}

func (r *recovery) loadPartitions(tx *bbolt.Tx) error {
	for _, s := range r.streamsByNumber {
		for _, p := range s.partitions {
			if err := p.loadEnds(tx); err != nil {
				return fmt.Errorf("stream %q, partition %d: %w", s.name, p.number, err)
			}
		}
	}
	return nil
}

// loadEnds finds out where the log and the index of a partition end.
func (p *partition) loadEnds(tx *bbolt.Tx) error {
	events, err := findBucket(tx, p.events)
	if err != nil {
		return err
	}
	first, err := p.readFirst(events)
	if err != nil {
		return err
	}
	p.setFirst(first)
	last := first - 1
	if k, v := events.Cursor().Last(); len(k) == sequenceSize {
		b, err := parseBlock(p.events, k, v)
		if err != nil {
			return err
		}
		last = b.last
	}
	if last < first-1 {
		return fmt.Errorf("the log ends at sequence %d, and begins at %d", last, first)
	}
	if uint64(last) != events.Sequence() {
		return fmt.Errorf("the log ends at sequence %d, not %d", last, events.Sequence())
	}
	p.last.Store(last)
	index, err := findBucket(tx, p.index)
	if err != nil {
		return err
	}
	if err := p.readIndexEnd(index); err != nil {
		return fmt.Errorf("the index by ID: %w", err)
	}
	if p.ids.indexed > last {
		return fmt.Errorf("the index by ID ends at sequence %d, the log at %d", p.ids.indexed, last)
	}
	p.ids.indexed = max(p.ids.indexed, first-1)
	return nil
}

// loadRecentIDs reads the IDs that are not in the index.
func (p *partition) loadRecentIDs(ctx context.Context, db *database) error {
	for e, err := range p.walkEvents(ctx, db, p.ids.indexed+1, p.last.Load(), false, math.MinInt64) {
		if err != nil {
			return err
		}
		p.ids.push([]string{strings.Clone(e.ID)})
	}
	return nil
}

func (r *recovery) loadGroups(tx *bbolt.Tx) error {
	return forEachCounted(tx, groupsBucket, func(k, v []byte) error {
		g, err := decodeGroup(k, v, r.streamsByNumber)
		if err != nil {
			return err
		}
		r.groupsByNumber[g.number] = g
		g.stream.groups.Store(g.name, g)
		return nil
	})
}

func (r *recovery) loadLedgers(tx *bbolt.Tx) error {
	for _, g := range r.groupsByNumber {
		for p, pr := range g.progress {
			if err := pr.loadLedger(tx); err != nil {
				return fmt.Errorf("group %q of stream %q, partition %d: %w", g.name, g.stream.name, p, err)
			}
		}
	}
	return nil
}

func (r *recovery) countDeadLetters(tx *bbolt.Tx) error {
	return forEachCounted(tx, deadLettersBucket, func(k, v []byte) error {
		if _, err := decodeDeadLetter(k, v); err != nil {
			return err
		}
		g := r.groupsByNumber[binary.BigEndian.Uint32(k)]
		switch {
		case g != nil:
			g.deadLetters.Add(1)
		case !r.deletedGroups[binary.BigEndian.Uint32(k)]:
			return errMalformed
		}
		return nil
	})
}

func (r *recovery) loadDeletions(tx *bbolt.Tx) error {
	r.deletedGroups = make(map[uint32]bool)
	return forEachCounted(tx, deletedBucket, func(k, v []byte) error {
		kind, number, _, err := decodeDeletion(k, v)
		if kind == deletedGroup {
			r.deletedGroups[number] = true
		}
		r.hasDeleted.Store(true)
		return err
	})
}

// checkKept checks that no event of the bucket is missing or damaged. Later, a missing one looks like one that nobody needs.
func checkKept(tx *bbolt.Tx) error {
	return forEachCounted(tx, keptBucket, func(k, v []byte) error {
		_, err := parseBlock(keptBucket, k, v)
		return err
	})
}

// recoveredLog is one file of the claims log.
type recoveredLog struct {
	version uint32
	turn    uint64
	records []byte
}

// applyClaims applies the claims that the ledgers in the database lack. It begins with the older file.
func (r *recovery) applyClaims() error {
	var logs []recoveredLog
	for _, path := range claimsPaths(r.path) {
		l, err := r.readClaimsFile(path)
		if err != nil {
			return err
		}
		logs = append(logs, l)
		r.turn = max(r.turn, l.turn)
	}
	slices.SortFunc(logs, func(a, b recoveredLog) int { return cmp.Compare(a.turn, b.turn) })
	lost := make(map[*progress]bool)
	for _, l := range logs {
		for rest := l.records; ; {
			body, after, complete := nextRecord(rest)
			if !complete || !r.applyClaim(body, l.version, lost) {
				break // a power loss can damage the file anywhere
			}
			rest = after
		}
	}
	return nil
}

// applyClaim applies a record, or returns false if the record makes no sense. If a claim does not fit the ledger, a power loss
// has removed an earlier one. Then lost gets the progress, and all its later claims are ignored, too.
func (r *recovery) applyClaim(body []byte, version uint32, lost map[*progress]bool) bool {
	c, err := decodeClaim(body, version)
	if err != nil {
		return false
	}
	if r.groupsByNumber[c.group] == nil {
		return true // it was deleted
	}
	all := r.groupsByNumber[c.group].progress
	if c.partition < 0 || c.partition >= len(all) {
		return false
	}
	pr := all[c.partition]
	if c.version <= pr.version || lost[pr] {
		return true
	}
	if pr.ledger.Restore(c.Record) != nil {
		lost[pr] = true
		return true
	}
	pr.version = c.version
	r.behind = true
	return true
}

// readClaimsFile returns nothing if the header is damaged: the file is not synced, so a power loss can do that.
func (r *recovery) readClaimsFile(path string) (recoveredLog, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return recoveredLog{}, nil
	}
	if err != nil {
		return recoveredLog{}, fmt.Errorf("%w: cannot open the store: %w", rheo.ErrUnavailable, err)
	}
	if len(b) < claimsHeader || string(b[:len(claimsMagic)]) != claimsMagic {
		return recoveredLog{}, nil
	}
	f := fields{b: b[len(claimsMagic):]}
	version := binary.LittleEndian.Uint32(f.readBytes(4))
	id := storeID(f.readBytes(uint64(len(storeID{}))))
	turn := binary.LittleEndian.Uint64(f.readBytes(8))
	last := binary.LittleEndian.Uint64(f.readBytes(8))
	if binary.LittleEndian.Uint32(f.readBytes(4)) != crc32.Checksum(b[:claimsHeader-4], castagnoli) {
		return recoveredLog{}, nil
	}
	if version > claimsVersion {
		return recoveredLog{}, newerFormatError(path, int(version), claimsVersion)
	}
	if id != r.id || last > uint64(r.lastTx) {
		return recoveredLog{}, fmt.Errorf("%w: %s does not belong to %s, which is from another store or older; "+
			"if you have restored it from a backup, delete %s: some events may then be delivered once more",
			rheo.ErrRefused, path, r.db.path, filepath.Base(path))
	}
	return recoveredLog{version: version, turn: turn, records: f.b}, nil
}
