package spool

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestBuffer(t *testing.T) {
	for name, pool := range map[string]*budget{"file": disk, "no temporary directory": memory} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if pool == memory {
				dir = filepath.Join(dir, "missing")
			}
			t.Setenv("TMPDIR", dir)
			defer func(limit int64) { pool.limit = limit }(pool.limit)
			pool.limit = 8

			first, second := &Buffer{Threshold: 4}, &Buffer{Threshold: 4}
			for _, part := range []string{"abc", "def", "ghi"} {
				if _, err := io.WriteString(first, part); err != nil {
					t.Fatalf("a single buffer may exceed the budget: %v", err)
				}
			}
			for range 2 {
				if got, err := io.ReadAll(first.Reader()); string(got) != "abcdefghi" || err != nil {
					t.Errorf("read %q, %v", got, err)
				}
			}
			if inMemory := first.Bytes() != nil; inMemory != (pool == memory) {
				t.Errorf("in memory: %v", inMemory)
			}
			if files, _ := os.ReadDir(dir); len(files) > 0 {
				t.Errorf("visible files: %v", files)
			}
			if _, err := io.WriteString(second, "1234"); err != nil {
				t.Errorf("a small body needs no budget: %v", err)
			}
			if _, err := io.WriteString(second, "5"); !errors.Is(err, ErrFull) {
				t.Errorf("beyond the budget: %v", err)
			}
			first.Close()
			first.Close()
			second.Close()
			if used := pool.used; used != 0 || len(pool.bySender) > 0 {
				t.Errorf("%d bytes are still reserved", used)
			}
		})
	}
}

func TestOneSenderCannotLockOutOthers(t *testing.T) {
	b := &budget{limit: 1600}
	for i, c := range []struct {
		sender uint64
		bytes  int64
		want   bool
	}{
		{1, 800, true}, {1, 800, true}, {1, 1, false},
		{2, 100, true}, {2, 1, false},
		{3, 100, true}, {4, 100, true}, {5, 100, true}, {6, 1, false},
	} {
		if got := b.take(c.sender, c.bytes, 0); got != c.want {
			t.Errorf("step %d: got %v", i, got)
		}
	}
}

func TestWritesToFilesTakeTurns(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	defer func(was chan struct{}) { writers = was }(writers)
	virtualtime.Test(t, func(t *testing.T) {
		writers = make(chan struct{}, 1)
		writers <- struct{}{}
		small, large := &Buffer{Threshold: 4}, &Buffer{Threshold: 4}
		defer large.Close()
		go func() { _, _ = io.WriteString(large, "12345") }()
		_, _ = io.WriteString(small, "1234")
		if synctest.Wait(); small.Size() != 4 || large.Size() != 0 {
			t.Errorf("during another write, the sizes are %d and %d", small.Size(), large.Size())
		}
		<-writers
		if synctest.Wait(); large.Size() != 5 || len(writers) > 0 {
			t.Errorf("afterwards, the size is %d and %d tokens are held", large.Size(), len(writers))
		}
	})
}

func TestBacklog(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	defer func(was chan struct{}) { writers = was }(writers)
	virtualtime.Test(t, func(t *testing.T) {
		writers = make(chan struct{}, 1)
		writers <- struct{}{}
		for n := range maxQueued + 2 {
			if Backlogged() {
				t.Errorf("%d writes are a backlog", n)
			}
			go func() {
				var b Buffer
				defer b.Close()
				_, _ = io.WriteString(&b, "x")
			}()
			synctest.Wait()
		}
		if !Backlogged() {
			t.Error("there is no backlog")
		}
		<-writers
		if synctest.Wait(); Backlogged() {
			t.Error("the backlog has not ended")
		}
	})
}
