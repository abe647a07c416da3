package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"

	"github.com/spf13/cobra"
)

// keysFile is a keys file that a command works on.
type keysFile struct {
	target
	cmd *cobra.Command
}

// either returns a RunE that works on the fleet or on a keys file.
func (t *keyTarget) either(inFleet func(*changer, []string) error, inFile func(keysFile, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		found, err := t.find(cmd)
		switch {
		case err != nil:
			return badInput{err}
		case found.kind != targetFleet:
			err = found.work(cmd, func() error { return inFile(keysFile{found, cmd}, args) })
			if errors.Is(err, fs.ErrNotExist) && isAbsent(found.Keys) {
				return badInput{fmt.Errorf("%s: no such file; create a key first, or choose another target with sudo, --keys or --admin", found.Keys)}
			}
			return err
		}
		if err = t.inFleet(inFleet)(cmd, args); errors.As(err, new(*url.Error)) {
			err = fmt.Errorf("%w; to use a keys file instead of the fleet, pass --keys", err)
		}
		return err
	}
}

// report applies a change that has been saved, and prints it.
func (f keysFile) report(c keyChange) (err error) {
	c.File = f.name()
	c.Applied, err = f.apply(f.cmd)
	c.result += f.note(c.Applied)
	return errors.Join(show(f.cmd, c), err)
}

// name returns the file's path as the user has written it.
func (f keysFile) name() string {
	if flag := f.cmd.Flag("keys"); flag.Changed || f.Keys == absolute(flag.Value.String()) {
		return flag.Value.String()
	}
	return f.Keys
}
