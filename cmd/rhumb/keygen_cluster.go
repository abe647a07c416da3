package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/kubesecret"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
)

type clusterKeyFlags struct{ endpoint, dir, secret string }

func keygenCluster() *cobra.Command {
	var f clusterKeyFlags
	cmd := &cobra.Command{
		Use: "cluster", Short: "Generate the Secret of a Helm release for one cluster", Args: cobra.NoArgs,
		Long: `Write the files of the chart's secrets.cluster to a new directory. The chart runs
this command in a Job, so you need it only to provide that Secret yourself. The
certificates last 100 years.`,
		Example: "  rhumb keygen cluster --endpoint http://rhumb-agent.inference.svc.cluster.local:8000",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.secret != "" {
				return f.createSecret(cmd)
			}
			if err := f.writeFiles(); err != nil {
				return err
			}
			keepFromGit(cmd, f.dir)
			return show(cmd, clusterKeys{"wrote the keys to " + f.dir})
		},
	}
	cmd.Flags().StringVar(&f.endpoint, "endpoint", "", "`URL` of the release's Service rhumb-agent")
	cmd.Flags().StringVar(&f.dir, "out", "rhumb-cluster", "`directory` to create")
	cmd.Flags().StringVar(&f.secret, "secret", "", "in a pod, also create the Secret `NAMESPACE/NAME`, unless it exists")
	return cmd
}

func (f *clusterKeyFlags) writeFiles() error {
	if f.endpoint == "" {
		return badInput{errors.New("--endpoint is missing; give http://rhumb-agent.NAMESPACE.svc.cluster.local:8000")}
	}
	grant, err := parseGrant([]string{f.endpoint}, 0)
	if err != nil {
		return badInput{err}
	}
	if err := scaffold.WriteClusterKeys(f.dir, grant, time.Now()); err != nil {
		return badInput{fmt.Errorf("--out: %w", err)}
	}
	return nil
}

func (f *clusterKeyFlags) createSecret(cmd *cobra.Command) error {
	namespace, name, _ := strings.Cut(f.secret, "/")
	if namespace == "" || name == "" {
		return badInput{fmt.Errorf("--secret %s: write NAMESPACE/NAME", f.secret)}
	}
	client, err := kubesecret.InCluster()
	if err != nil {
		return badInput{fmt.Errorf("--secret: %w; outside a pod, omit it and use kubectl create secret generic --from-file", err)}
	}
	if err := f.writeFiles(); err != nil {
		return err
	}
	created, err := client.Create(cmd.Context(), namespace, name, os.DirFS(f.dir))
	if err != nil {
		return err
	}
	if !created {
		return show(cmd, clusterKeys{"kept the existing Secret " + f.secret + "; the new keys in " + f.dir + " are unused"})
	}
	return show(cmd, clusterKeys{"created the Secret " + f.secret})
}

// clusterKeys is the output of rhumb keygen cluster.
type clusterKeys struct {
	Result string `json:"result"`
}

// String returns the text form.
func (k clusterKeys) String() string { return k.Result }
