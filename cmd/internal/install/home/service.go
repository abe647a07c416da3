package home

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// serviceConfigDir holds the configuration of the Debian package's services.
const serviceConfigDir = "/etc/rhumb"

// AsReaderOf calls do with the rights of the services' account if this is root and file belongs to a service, and with
// this process's own otherwise. It returns the name of that account, or "".
func AsReaderOf(file string, do func() error) (account string, err error) {
	holdsFile := func(dir string) bool { return strings.HasPrefix(absolute(file), dir+"/") }
	if os.Geteuid() != 0 || !slices.ContainsFunc([]string{serviceConfigDir, ServiceDir}, holdsFile) {
		return "", do()
	}
	owner := serviceAccount()
	if owner == nil {
		return "", do()
	}
	restore, err := joinGroupsOf(owner)
	if err != nil {
		return "", fmt.Errorf("act as %s: %w; run this command as that user", owner.Username, err)
	}
	defer restore()
	return owner.Username, MemberIn(ServiceDir).AsOwner(do)
}

// serviceAccount returns the owner of [ServiceDir], or nil if that is root or unknown.
func serviceAccount() *user.User {
	info, err := os.Stat(ServiceDir)
	if err != nil {
		return nil
	}
	owner, err := user.LookupId(fmt.Sprint(info.Sys().(*syscall.Stat_t).Uid))
	if err != nil || owner.Uid == "0" {
		return nil
	}
	return owner
}

// joinGroupsOf replaces root's supplementary groups with those of an account, such as ssl-cert, until restore is called.
func joinGroupsOf(account *user.User) (restore func(), err error) {
	own, ownErr := syscall.Getgroups()
	ids, err := account.GroupIds()
	if err := errors.Join(ownErr, err); err != nil {
		return nil, err
	}
	groups := make([]int, len(ids))
	for i, id := range ids {
		groups[i], err = strconv.Atoi(id)
		if err != nil {
			return nil, err
		}
	}
	return func() { _ = syscall.Setgroups(own) }, syscall.Setgroups(groups)
}
