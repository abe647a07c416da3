package discovery

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// pollInterval is how often the file is read. Modification time and size are
	// not used, because they can miss two writes within one clock tick and a
	// ConfigMap's symlink swap. Reading a file this small is cheap.
	pollInterval = time.Second

	// maxFile limits the file size. It allows 1 KiB for each of MaxPods, four
	// times a typical entry.
	maxFile = 1 << 20
)

// FileOptions configure a [File] source.
type FileOptions struct {
	Path string
	// Decode parses the file, and should include line numbers in errors. It may
	// be given a partly written file. Pods may have host names, as for [NewStatic].
	Decode func(path string, text []byte) ([]core.Pod, error)
}

// File is a [Source] that reads pods from a file. While the file is invalid or
// missing, the last valid set is kept.
type File struct {
	*Journal
	naming
	opts FileOptions
}

// NewFile returns a source. The file is first read by [File.Run].
func NewFile(o FileOptions) (*File, error) {
	if o.Path == "" {
		return nil, errors.New("file discovery: path is required")
	}
	return &File{Journal: NewJournal(o.Path), opts: o}, nil
}

// fileState is the state kept between polls.
type fileState struct {
	sum     [sha256.Size]byte // hash of the last decoded content; zero before the first
	next    []core.Pod        // decoded pods, if err is nil
	err     error
	problem error // err, or why the last read failed

	emitted []core.Pod
	begun   bool
}

// Run reads the file every second and returns nil when ctx is canceled. It
// emits a change only after reading it twice, because a partly written file can
// still be valid. The first set is emitted immediately, since it cannot remove
// any pod.
func (f *File) Run(ctx context.Context, emit func([]core.Pod)) error {
	defer f.End()
	r := f.newResolver(f.Journal, net.DefaultResolver.LookupNetIP, emit)
	defer r.workers.Wait()
	var w fileState
	for range wakeup.Every(ctx, pollInterval) {
		pods, ok := f.poll(&w)
		r.setListError(w.problem)
		if ok {
			r.set(ctx, pods)
		}
	}
	return nil
}

// poll reads the file and returns its pods. ok is true for the first valid list, and for a changed list
// once two consecutive reads agree.
func (f *File) poll(w *fileState) (pods []core.Pod, ok bool) {
	text, err := read(f.opts.Path)
	if err != nil {
		w.problem = err
		return nil, false
	}
	before, had := w.next, w.err == nil
	if sum := sha256.Sum256(text); sum != w.sum {
		w.sum = sum
		w.next, w.err = f.decode(text)
	}
	w.problem = w.err
	if w.err != nil || w.begun && equalPods(w.next, w.emitted) {
		return nil, false
	}
	if w.begun && !(had && equalPods(before, w.next)) {
		return nil, false // wait for a second read to confirm the change
	}
	w.begun, w.emitted = true, w.next
	return w.next, true
}

func (f *File) decode(text []byte) ([]core.Pod, error) {
	if len(bytes.TrimSpace(text)) == 0 { // probably truncated just before a write
		return nil, fmt.Errorf("%s is empty; write \"pods: []\" if there are none", f.opts.Path)
	}
	pods, err := f.opts.Decode(f.opts.Path, text)
	if err != nil {
		return nil, err
	}
	if len(pods) > MaxPods {
		return nil, fmt.Errorf("%s has %d pods; the limit per source is %d", f.opts.Path, len(pods), MaxPods)
	}
	if err := validateNamed(pods); err != nil {
		return nil, fmt.Errorf("%s: %w", f.opts.Path, err)
	}
	return pods, nil
}

// read reads a regular file of at most maxFile bytes.
func read(path string) ([]byte, error) {
	info, err := os.Stat(path) // opening a pipe would wait for its writer
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	return userfile.ReadBytes(path, maxFile)
}

// equalPods reports whether a and b list the same pods in the same order.
func equalPods(a, b []core.Pod) bool {
	return slices.EqualFunc(a, b, func(x, y core.Pod) bool {
		return slices.Equal(x.Models, y.Models) && x.ID == y.ID && x.HTTP == y.HTTP && x.GRPC == y.GRPC &&
			x.OpenAI == y.OpenAI && x.Metrics == y.Metrics && x.Terminating == y.Terminating && x.Host == y.Host && x.TLS == y.TLS &&
			x.Path == y.Path && x.BasicAuth == y.BasicAuth && x.FindPorts == y.FindPorts
	})
}
