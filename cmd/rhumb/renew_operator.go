package main

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/regions/userfile"
)

// readCertificate reads the first certificate of a PEM file without verifying it.
func readCertificate(file string) (*x509.Certificate, error) {
	text, err := userfile.ReadPEM(file)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, errors.New("not a PEM certificate")
	}
	return x509.ParseCertificate(block.Bytes)
}

// warnOfOperatorExpiry prints a warning if the certificate that --as or the stored context selects is due for renewal.
// No daemon can do that, because none holds the certificate.
func warnOfOperatorExpiry(cmd *cobra.Command, now time.Time) {
	stored := home.StoredContext() // without a context, only the flag counts
	name := cmp.Or(os.Getenv("RHUMB_OPERATOR"), stored.Operator)
	if as := cmd.Flag("as"); as != nil {
		name = as.Value.String()
	}
	name = strings.TrimSuffix(name, ".pem")
	cert, err := readCertificate(name + ".pem")
	if err != nil || !fleet.RenewalDue(cert.NotBefore, cert.NotAfter, now) {
		return // a command that needs the certificate reports the error
	}
	verb := "expires"
	if now.After(cert.NotAfter) {
		verb = "expired"
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "warning: the operator's certificate %s at %s, and changes and overrides need it; run rhumb renew %s --dir %s\n",
		verb, cert.NotAfter.UTC().Format(time.RFC3339), shellWord(filepath.Base(name)), shellWord(string(scaffold.KeysOf(name))))
}

// renewOperator renews the operator's certificate of rhumb init if less than half a year is left, so that a yearly
// invitation of the machines keeps it valid. It skips one whose key is kept elsewhere.
func renewOperator(cmd *cobra.Command, keys string, now time.Time) error {
	const name, halfYear = "operator", memberLifetime / 2
	cert, err := readCertificate(filepath.Join(keys, name+".pem"))
	if err != nil || home.IsAbsent(filepath.Join(keys, name+".key")) || cert.NotAfter.Sub(now) > halfYear {
		return nil //nolint:nilerr // the operator may have taken the files away
	}
	all, err := (&renewFlags{dir: keys, life: memberLifetime}).issue(cmd, []string{name}, now)
	if err != nil {
		return err
	}
	if err := all[0].save(); err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "renewed the operator's certificate %s until %s\n", all[0].Cert, all[0].Expires.Format(time.DateOnly))
	return nil
}
