package filestore_test

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storetest"
)

// copyKilled returns the directory of an earlier release, whose process was killed. It has four events. Three fetches have leased one each,
// which only the claims log knows.
func copyKilled(t *testing.T) (dir, claimsLog string, claims []byte) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "store")
	if err := os.CopyFS(dir, os.DirFS("testdata/format3")); err != nil {
		t.Fatal(err)
	}
	claimsLog = filepath.Join(dir, "claims-0.log")
	claims, err := os.ReadFile(claimsLog)
	if err != nil {
		t.Fatal(err)
	}
	return dir, claimsLog, claims
}

func TestOldClaimsCount(t *testing.T) {
	t.Parallel()
	dir, claimsLog, _ := copyKilled(t)
	s := openStore(t, dir, storetest.NewClock())
	if _, err := os.Stat(claimsLog); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the claims log was not removed: %v", err)
	}
	s = s.crash()
	s.takes(9, "1/1", "2/1", "3/1", "4/1")
	s = s.crash()
	s.takes(9, "4/1") // the others have now been in two processes that ended
	s.takesAlone("1/1")
}

func TestTornOldClaims(t *testing.T) {
	t.Parallel()
	dir, claimsLog, claims := copyKilled(t)
	s := &testStore{T: t, clock: storetest.NewClock()}
	s.must(os.WriteFile(claimsLog, claims[:len(claims)-1], 0o600))
	if kept := s.countKeptLeases(dir); kept != 2 {
		t.Errorf("%d claims were kept of a log torn at its end, want 2", kept)
	}
}

func TestOldClaimsThatDoNotFit(t *testing.T) {
	t.Parallel()
	const version, lastCommit, checksum = 8, 36, 44 // places in the header
	for place, message := range map[int]string{version: newerVersion, lastCommit: "does not belong to"} {
		dir, claimsLog, claims := copyKilled(t)
		binary.LittleEndian.PutUint32(claims[place:], 999)
		binary.LittleEndian.PutUint32(claims[checksum:], crc32.Checksum(claims[:checksum], crc32.MakeTable(crc32.Castagnoli)))
		if err := os.WriteFile(claimsLog, claims, 0o600); err != nil {
			t.Fatal(err)
		}
		refused(t, dir, rheo.ErrRefused, claimsLog, message)
	}
}
