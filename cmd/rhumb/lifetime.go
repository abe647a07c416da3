package main

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
)

const day = 24 * time.Hour

// addLifetime adds the flags for the lifetime of a member's or operator's certificate.
func addLifetime(flags *pflag.FlagSet, life *time.Duration) {
	flags.DurationVar(life, "expires", 0, "`lifetime` of the certificate (default: that of rhumb init --cert-expires, or else until the fleet's CA expires)")
}

// chooseLifetime returns the value of --expires, or else the default of the fleet whose CA is in caFile. Zero means until
// the CA expires.
func chooseLifetime(cmd *cobra.Command, given time.Duration, caFile string) (time.Duration, error) {
	if cmd.Flags().Changed("expires") {
		return given, checkLifetime("--expires", given)
	}
	return scaffold.DirOf(caFile).CertLifetime()
}

// orUntilCAExpires returns a lifetime for a renewal, which shortens it to that of the CA.
func orUntilCAExpires(life time.Duration) time.Duration { return cmp.Or(life, scaffold.CALifetime) }

func checkLifetime(flag string, life time.Duration) error {
	if life < day || life > scaffold.CALifetime {
		return fmt.Errorf("%s %v: must be 1 to %d days", flag, life, scaffold.CALifetime/day)
	}
	return nil
}
