package quotafile

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func open(path string) (*Store, *strings.Builder) {
	log := &strings.Builder{}
	return New(Options{Name: "a", Path: path, Now: time.Now, Logger: slog.New(slog.NewTextHandler(log, nil)), Registry: prometheus.NewRegistry()}), log
}

// spend uses tokens out of a daily limit of 100, and reports whether the request was admitted.
func spend(k *Store, tokens int64) bool {
	g, _ := k.Ledger.Admit(time.Now(), "k", quota.Limits{TokensPerDay: 100}, quota.Size{Choices: 1})
	if g != nil {
		g.Use(time.Now(), tokens)
		g.End(time.Now())
	}
	return g != nil
}

func TestCountsSurviveRestart(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "counts")
		k, _ := open(path)
		ctx, stop := context.WithCancel(t.Context())
		go func() { _ = k.Run(ctx) }()
		<-time.After(time.Minute)
		if _, err := os.Stat(path); err == nil {
			t.Error("a file was created with nothing to save")
		}
		spend(k, 60)
		<-time.After(saveEvery)
		synctest.Wait()
		if crashed, _ := open(path); !spend(crashed, 40) || spend(crashed, 1) {
			t.Error("after a crash, the key did not have 40 tokens left")
		}
		spend(k, 40)
		stop()
		synctest.Wait()
		if stopped, log := open(path); spend(stopped, 1) || log.Len() > 0 {
			t.Errorf("after a shutdown, the key had tokens left; log: %s", log)
		}
	})
}

// used returns what a process that starts from the file's bytes knows of each key's day.
func used(t *testing.T, data []byte, keys int) (sum int64) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "counts")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	k, _ := open(path)
	for i := range keys {
		sum += k.Ledger.Used(time.Now(), strconv.Itoa(i)).TokensPerDay
	}
	return sum
}

// charge counts one token of a key's day, month and cost.
func charge(k *Store, key int) {
	id := strconv.Itoa(key)
	k.Ledger.Spend(time.Now(), id, 1000)
	k.Months.Spend(time.Now(), id+" tokens", 1000)
	k.Months.Spend(time.Now(), id+" cost", 1000)
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestFewChangesWriteFewBytes(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const keys, perSecond, seconds = 1000, 3, 300
		path := filepath.Join(t.TempDir(), "counts")
		k, _ := open(path)
		for i := range keys {
			charge(k, i)
		}
		k.save()
		random := rand.New(rand.NewPCG(1, 1))
		before, bytesWritten := read(t, path), 0
		for range seconds {
			for range perSecond {
				charge(k, random.IntN(keys))
			}
			k.save()
			after := read(t, path)
			bytesWritten += len(bytes.TrimPrefix(after, before))
			before = after
		}
		if got := used(t, before, keys); bytesWritten/seconds > 1000 || len(before) > 2*keys*3*recordSize || got != keys+perSecond*seconds {
			t.Errorf("%d bytes a second left a file of %d bytes with %d tokens", bytesWritten/seconds, len(before), got)
		}
		if end := len(before) - crc32.Size; crc32.ChecksumIEEE(before[:end]) != binary.BigEndian.Uint32(before[end:]) {
			t.Error("the file does not end with the CRC of the rest, as format 1 requires")
		}
	})
}

func TestTornAppendLosesOnlyItself(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "counts")
		k, _ := open(path)
		var ends []int
		for i := range 3 {
			charge(k, i%2)
			k.save()
			ends = append(ends, len(read(t, path)))
		}
		data := read(t, path)
		for size := ends[0]; size <= len(data); size += 5 {
			whole, _ := slices.BinarySearch(ends, size+1)
			zeroed := append(data[:size:size], make([]byte, 100)...) // as a power cut can leave a file
			if cut, padded := used(t, data[:size], 2), used(t, zeroed, 2); cut != int64(whole) || padded < cut || padded > cut+1 {
				t.Errorf("the first %d bytes have %d tokens, or %d with zeros after them; want %d", size, cut, padded, whole)
			}
		}
	})
}

func TestReplacedFileIsWrittenAgain(t *testing.T) {
	for name, disturb := range map[string]func(string) error{
		"removed":   os.Remove,
		"truncated": func(path string) error { return os.Truncate(path, 3) },
		"replaced":  func(path string) error { return atomicfile.Save(path, encode(make([]quota.Entry, 3)), 0o600) },
	} {
		virtualtime.Test(t, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "counts")
			k, _ := open(path)
			charge(k, 0)
			k.save()
			if err := disturb(path); err != nil {
				t.Fatal(err)
			}
			charge(k, 1)
			k.save()
			if got := used(t, read(t, path), 2); got != 2 {
				t.Errorf("%s: the file has %d tokens, want 2", name, got)
			}
		})
	}
}

func TestUnusableFilesAreKept(t *testing.T) {
	good := encode([]quota.Entry{{Key: 1, Source: 2, Day: 3, DayTokens: 4}})
	flipped := bytes.Clone(good)
	flipped[len(header)] ^= 1
	for name, tt := range map[string]struct {
		data   []byte
		keptAs string
	}{
		"empty":        {nil, ".refused"},
		"truncated":    {good[:len(good)-1], ".refused"},
		"corrupt":      {flipped, ".refused"},
		"out of range": {encode([]quota.Entry{{DayTokens: -1}}), ".refused"},
		"another file": {[]byte("keys: []\n"), ""},
		"newer format": {[]byte("rhumb-limits 2\n"), ""},
	} {
		path := filepath.Join(t.TempDir(), "counts")
		if err := os.WriteFile(path, tt.data, 0o600); err != nil {
			t.Fatal(err)
		}
		k, log := open(path)
		spend(k, 1)
		ctx, stop := context.WithCancel(t.Context())
		stop()
		_ = k.Run(ctx)
		if kept, err := os.ReadFile(path + tt.keptAs); err != nil || !bytes.Equal(kept, tt.data) || !strings.Contains(log.String(), path) {
			t.Errorf("%s: kept %q, %v; log: %s", name, kept, err, log)
		}
	}
}

func TestHungDiskDoesNotBlockShutdown(t *testing.T) {
	path := filepath.Join(t.TempDir(), "counts")
	k, _ := open(path)
	rhumbtest.HangWrites(t, &k.disk, path+".new")
	spend(k, 100)
	ctx, stop := context.WithCancel(t.Context())
	stop()
	_ = k.Run(ctx)
	if failed := testutil.ToFloat64(k.failed); failed == 0 || spend(k, 1) {
		t.Errorf("%v saves failed; want a failure, and the limit to still apply", failed)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(encode([]quota.Entry{{Key: 1, Source: 2, Day: 3, DayTokens: 4}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		if entries, ignored, err := decode(data); err == nil && !bytes.Equal(encode(entries), data[:len(data)-ignored]) {
			t.Errorf("%q does not encode to itself", data)
		}
	})
}
