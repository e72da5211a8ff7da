package database

import "testing"

func TestStoreInMemoryFileSystem(t *testing.T) {
	t.Parallel()
	found := Files("/dev/shm/not/created/yet").Checks()[0].Run(t.Context())
	if !found.Has(Problem) || found[0].Advice != "Move it to a disk." {
		t.Errorf("%+v", found)
	}
}
