package filestore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
)

// Instead of the lease log, earlier releases wrote each fetch's leases ("claims") to the claims log, which alternates
// between two files. If such a process was killed, those files contain leases that the database lacks. We apply them
// when opening the directory, and then delete the files.

// Each file starts with a header: the magic string, the version, the store ID, the generation, the number of the
// database's last commit, and a CRC-32C of these fields. All numbers are little endian.
const (
	claimsMagic = "RHEOCLMS"
	// claimsVersion is the latest version of the file format. Version 2 added crash counts. Version 3 added the cursor,
	// which until then always moved to the claim's last event. Version 4 added the events that wait behind others with
	// the same key.
	claimsVersion = 4
	claimsHeader  = 8 + 4 + len(storeID{}) + 8 + 8 + 4
)

func claimsPaths(dir string) []string {
	return []string{filepath.Join(dir, "claims-0.log"), filepath.Join(dir, "claims-1.log")}
}

// removeOldClaims deletes the claims log. Commit its claims to the database first.
func removeOldClaims(dir string) error {
	for _, path := range claimsPaths(dir) {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return ioError("remove", path, err)
		}
	}
	return nil
}

// claim is one record of the claims log: the events that a fetch leased in one partition. It describes their resulting
// state rather than a difference, so it can be applied even to a ledger that has missed some earlier changes.
type claim struct {
	group     uint32
	partition int
	version   uint64 // the ledger's version after the claim
	ledger.Record
}

// A record consists of a length and a CRC-32C (4 bytes each, little endian), followed by the claim.
const (
	recordHead = 8
	maxRecord  = 64 << 20 // a greater length means that the record is damaged
)

func nextRecord(b []byte) (body, rest []byte, ok bool) {
	if len(b) < recordHead {
		return nil, nil, false
	}
	n := binary.LittleEndian.Uint32(b)
	sum := binary.LittleEndian.Uint32(b[4:])
	b = b[recordHead:]
	if n == 0 || n > maxRecord || uint64(n) > uint64(len(b)) || crc32.Checksum(b[:n], castagnoli) != sum {
		return nil, nil, false
	}
	return b[:n], b[n:], true
}

func decodeClaim(body []byte, version uint32) (claim, error) {
	f := fields{b: body}
	c := claim{group: uint32(f.readUint()), partition: int(f.readUint()), version: f.readUint()}
	id := f.readBytes(8)
	if !f.bad {
		c.Claim = binary.LittleEndian.Uint64(id)
	}
	c.Expires = f.readInt()
	c.Consumer = f.string()
	if version >= 3 {
		c.Before = int64(f.readUint())
		c.After = c.Before + int64(f.readUint())
		c.Missed = int64(f.readUint())
	}
	for range f.readUint() {
		s := ledger.Span{From: int64(f.readUint())}
		s.To = s.From + int64(f.readUint())
		s.Attempt = int(f.readUint())
		s.Reason = f.string()
		if version > 1 {
			strikes := f.readUint()
			s.Strikes = int(strikes >> 1)
			s.Alone = strikes&1 != 0
		}
		if f.bad {
			break
		}
		c.Spans = append(c.Spans, s)
		if version < 3 {
			c.Before = s.From - 1
			c.After = s.To
		}
	}
	if version >= 4 {
		for range f.readUint() {
			r := ledger.Range{From: int64(f.readUint())}
			r.To = r.From + int64(f.readUint())
			if f.bad {
				break
			}
			c.Behind = append(c.Behind, r)
		}
	}
	return c, f.checkEnd()
}

// recoveredLog is one file of the claims log.
type recoveredLog struct {
	version    uint32
	generation uint64 // incremented each time the log switches files
	records    []byte
}

func (r *recovery) applyOldClaims() error {
	var logs []recoveredLog
	for _, path := range claimsPaths(r.path) {
		l, err := r.readClaimsFile(path)
		if err != nil {
			return err
		}
		logs = append(logs, l)
	}
	slices.SortFunc(logs, func(a, b recoveredLog) int { return cmp.Compare(a.generation, b.generation) })
	lost := make(map[*progress]bool)
	for _, l := range logs {
		for rest := l.records; ; {
			body, after, complete := nextRecord(rest)
			if !complete || !r.applyClaim(body, l.version, lost) {
				break // a power loss may have damaged the file at any point
			}
			rest = after
		}
	}
	return nil
}

// applyClaim applies one record, and returns false if the record is malformed. If a valid claim does not fit its
// ledger, a power loss must have destroyed an earlier claim. applyClaim then marks that ledger in lost, and ignores its
// remaining claims.
func (r *recovery) applyClaim(body []byte, version uint32, lost map[*progress]bool) bool {
	c, err := decodeClaim(body, version)
	if err != nil {
		return false
	}
	if r.groupsByNumber[c.group] == nil {
		return true // the group has been deleted
	}
	all := r.groupsByNumber[c.group].progress
	if c.partition < 0 || c.partition >= len(all) {
		return false
	}
	pr := all[c.partition]
	state := pr.current.Load() // safe to modify in place, since no other goroutine has it yet
	if c.version <= uint64(state.version) || lost[pr] {
		return true
	}
	if state.ledger.Restore(c.Record) != nil {
		lost[pr] = true
		return true
	}
	state.version = int64(c.version)
	r.uncommitted[pr] = true
	return true
}

// readClaimsFile treats a file with a damaged header as empty, because the file was never synced and a power loss can
// leave it that way.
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
	generation := binary.LittleEndian.Uint64(f.readBytes(8))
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
	return recoveredLog{version: version, generation: generation, records: f.b}, nil
}
