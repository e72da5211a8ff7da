package phash2

import (
	"bufio"
	"encoding/hex"
	"os"
	"strconv"
	"strings"
	"testing"
)

// The first line of the file says which version of Erlang/OTP made the test vectors.
func TestPartitionOfMatchesErlang(t *testing.T) {
	t.Parallel()
	f, err := os.Open("../../store/storetest/testdata/phash2.tsv")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	checked := 0
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		if strings.HasPrefix(lines.Text(), "#") {
			continue
		}
		fields := strings.Split(lines.Text(), "\t")
		key, err := hex.DecodeString(fields[0])
		if err != nil {
			t.Fatal(err)
		}
		n, _ := strconv.Atoi(fields[1])
		want, _ := strconv.Atoi(fields[2])
		if got := Partition(string(key), n); got != want {
			t.Fatalf("Partition(%x, %d) = %d, Erlang says %d", key, n, got, want)
		}
		checked++
	}
	if checked != 948 {
		t.Fatalf("%d vectors checked, the file has 948", checked)
	}
}
