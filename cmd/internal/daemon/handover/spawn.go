package handover

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

const (
	// filesVariable names the files that a new process inherits, separated by commas. It lacks the prefix of settings.
	filesVariable = "_RHUMB_HANDOVER"
	// firstFile is the descriptor of the first.
	firstFile = 3

	linkName = "link"
	lockName = "lock"
)

// executable returns the path by which this program was started. Unlike [os.Executable] it keeps symbolic links, which
// an upgrade may point elsewhere.
func executable() string {
	resolved, _ := os.Executable()
	named, _ := exec.LookPath(os.Args[0])
	named, _ = filepath.Abs(named)
	a, _ := os.Stat(resolved)
	b, _ := os.Stat(named)
	if os.SameFile(a, b) {
		return named
	}
	return resolved // if it is empty, a restart fails
}

// inheritFiles returns the files that the previous process has passed, by name.
func inheritFiles() map[string]*os.File {
	names := os.Getenv(filesVariable)
	if names == "" {
		return nil
	}
	return openFiles(strings.Split(names, ","), "")
}

// openFiles takes the names of all inherited files in order, and returns those whose names have a prefix.
func openFiles(names []string, prefix string) map[string]*os.File {
	files := map[string]*os.File{}
	for i, name := range names {
		if strings.HasPrefix(name, prefix) {
			syscall.CloseOnExec(firstFile + i)
			files[name] = os.NewFile(uintptr(firstFile+i), name)
		}
	}
	return files
}

func (p *Process) takeInherited(name string) *os.File {
	file := p.inherited[name]
	delete(p.inherited, name)
	return file
}

// spawn starts the executable with this process's arguments, sockets and lock.
func (p *Process) spawn(detach bool) (*exec.Cmd, *link, error) {
	ours, theirs, err := socketPair()
	if err != nil {
		return nil, nil, err
	}
	files := map[string]*os.File{linkName: theirs}
	defer closeAll(files)
	cmd := &exec.Cmd{
		Path: p.executable, Args: append([]string{p.executable}, os.Args[1:]...),
		Stdout: os.Stdout, Stderr: os.Stderr, SysProcAttr: &syscall.SysProcAttr{Setsid: detach},
	}
	err = p.copyFiles(files)
	if err == nil {
		names := slices.Sorted(maps.Keys(files))
		for _, name := range names {
			cmd.ExtraFiles = append(cmd.ExtraFiles, files[name])
		}
		cmd.Env = append(os.Environ(), filesVariable+"="+strings.Join(names, ","))
		err = cmd.Start()
	}
	if err != nil {
		_ = ours.Close()
		return nil, nil, err
	}
	return cmd, newLink(ours, cmd.Process.Pid), nil
}

// copyFiles adds copies of the sockets and the lock to files.
func (p *Process) copyFiles(files map[string]*os.File) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, l := range p.listeners {
		files[name], err = duplicate(l.Listener)
		if err != nil {
			return fmt.Errorf("pass on the socket of the %s: %w", name, err)
		}
	}
	if p.lock != nil {
		files[lockName], err = duplicate(p.lock)
	}
	return err
}

// duplicate copies a descriptor. Passing on the result of a listener's File method would make the socket blocking.
func duplicate(open io.Closer) (*os.File, error) {
	conn, ok := open.(syscall.Conn)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	var copied int
	closed := raw.Control(func(fd uintptr) { copied, err = syscall.Dup(int(fd)) })
	if err := cmp.Or(closed, err); err != nil {
		return nil, err
	}
	syscall.CloseOnExec(copied)
	return os.NewFile(uintptr(copied), ""), nil
}

func socketPair() (ours net.Conn, theirs *os.File, err error) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, err
	}
	syscall.CloseOnExec(pair[1])
	ours, err = toConn(os.NewFile(uintptr(pair[0]), linkName))
	if err != nil {
		_ = syscall.Close(pair[1])
		return nil, nil, err
	}
	return ours, os.NewFile(uintptr(pair[1]), linkName), nil
}

// toConn turns a file into a connection, and closes the file.
func toConn(file *os.File) (net.Conn, error) {
	defer func() { _ = file.Close() }()
	return net.FileConn(file)
}

func closeAll(files map[string]*os.File) {
	for _, file := range files {
		_ = file.Close()
	}
	clear(files)
}
