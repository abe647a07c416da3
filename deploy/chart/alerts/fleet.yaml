# Copied from deploy/alerts by make manifests. Do not edit.
# Prometheus alerts on requests, pods, regions, configuration and certificates. docs/monitoring.md
# describes the scrape configuration, and docs/runbook.md has an entry for each alert.
groups:
  - name: rhumb-requests
    rules:
      # Most of an agent's metrics have no region label, so these rules take it from rhumb_agent_info.
      # Requests that name no model or an unknown one are left out, because any client can send them.
      - record: region_model_end:rhumb_proxy_requests_total:increase5m
        expr: >-
          sum by (region, model, end) (
            increase(rhumb_proxy_requests_total{model!~"|_other"}[5m])
            * on (job, instance) group_left (region) max by (job, instance, region) (rhumb_agent_info))
      - record: region_model_code:rhumb_gateway_requests_total:increase5m
        expr: >-
          sum by (region, model, code) (
            increase(rhumb_gateway_requests_total{model!~"|_other", route!="ready"}[5m])
            * on (job, instance) group_left (region) max by (job, instance, region) (rhumb_agent_info))
      - record: region_model_le:rhumb_proxy_stream_ttft_seconds_bucket:increase5m
        expr: >-
          sum by (region, model, le) (
            increase(rhumb_proxy_stream_ttft_seconds_bucket[5m])
            * on (job, instance) group_left (region) max by (job, instance, region) (rhumb_agent_info))
      - alert: RhumbHighErrorRate
        # The proxy's outcomes include gRPC errors and interrupted streams, which have status 200. The
        # gateway's statuses include errors that occur before the proxy. At least five requests must
        # fail, so that a single failure in an idle region does not page.
        expr: >-
          (sum by (region, model) (region_model_end:rhumb_proxy_requests_total:increase5m{end!~"served|client-gone"}) >= 5)
          / sum by (region, model) (region_model_end:rhumb_proxy_requests_total:increase5m) > 0.05
          or
          (sum by (region, model) (region_model_code:rhumb_gateway_requests_total:increase5m{code=~"5.."}) >= 5)
          / sum by (region, model) (region_model_code:rhumb_gateway_requests_total:increase5m) > 0.05
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | humanizePercentage }} of requests for {{ $labels.model }} are failing in {{ $labels.region }}"
          do: "Open the region's dashboard to see which outcome or status is increasing."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbhigherrorrate
      - alert: RhumbHighTTFT
        # A 95th percentile of fewer than 20 streams would be the slowest single stream.
        expr: >-
          histogram_quantile(0.95, region_model_le:rhumb_proxy_stream_ttft_seconds_bucket:increase5m) > 10
          and on (region, model) region_model_le:rhumb_proxy_stream_ttft_seconds_bucket:increase5m{le="+Inf"} >= 20
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The 95th percentile of time to first token for {{ $labels.model }} in {{ $labels.region }} is {{ $value | humanizeDuration }}"
          do: "If requests are queued, add pods. Otherwise look for slow pods and long prompts."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbhighttft

  - name: rhumb-regions
    rules:
      - record: region:rhumb_agent_draining:max
        expr: max by (region) (rhumb_agent_draining)
      - alert: RhumbRegionLost
        # Directors decide if any is scraped, and a majority of them must agree. Otherwise a region is
        # lost if all of its agents have disappeared in the past day and it was not drained beforehand.
        expr: >-
          avg by (region) (rhumb_director_region_state{state="lost"}) > 0.5
          or
          (last_over_time(region:rhumb_agent_draining:max[1d]) == 0
            unless on (region) rhumb_agent_info
            unless on () rhumb_director_region_state)
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "Region {{ $labels.region }} is unreachable"
          do: "Run rhumb status to see the reason, and check that the other regions have room for its clients."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbregionlost
      - alert: RhumbModelFailing
        # The window keeps the alert firing during the trials between two failures.
        expr: max by (region, model) (max_over_time(rhumb_director_failing_ratio[1m])) == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "The pods of {{ $labels.model }} in {{ $labels.region }} pass health checks but fail or stall requests"
          do: "Read the pods' logs, and roll back the region's last change."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbmodelfailing
      - alert: RhumbRegionDegraded
        expr: >-
          max by (region) (rhumb_director_region_state{state=~"degraded|lost|unknown"}) == 1
          unless avg by (region) (rhumb_director_region_state{state="lost"}) > 0.5
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "At least one director cannot reach {{ $labels.region }} reliably"
          do: "Run rhumb status against each director, and check the network path from those that report a problem."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbregiondegraded
      - alert: RhumbNoPods
        # A model that has no pods at all and no demand was scaled to zero on purpose; 0.001 is the trace
        # of a past request. The second part finds agents that list no models and have discovered no pod
        # from which to learn any.
        expr: >-
          (max by (region, model) (rhumb_agent_pods{state=~"ready|warming"}) == 0
            and (max by (region, model) (rhumb_agent_pods) > 0
              or max by (region, model) (rhumb_scale_demand_slots
                * on (job, instance) group_left (region) max by (job, instance, region) (rhumb_agent_info)) > 0.001)
          or
          (max by (region) (rhumb_agent_info) unless on (region) rhumb_agent_pods))
          unless on (region) region:rhumb_agent_draining:max == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'No pod in {{ $labels.region }} takes requests for {{ or $labels.model "any model" }}'
          do: "Get /api/v1/pods from an agent's admin port to see each pod's state."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbnopods
      - alert: RhumbProviderFailing
        # The codes that are left out blame the request.
        expr: >-
          sum by (provider) (increase(rhumb_provider_requests_total{code!~"2..|400|413|422"}[30m])) >= 3
          unless sum by (provider) (increase(rhumb_provider_requests_total{code=~"2.."}[30m])) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "The hosted provider {{ $labels.provider }} fails every request"
          do: "Run rhumb status for its last error, and rhumb check backends after the repair."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbproviderfailing
      - alert: RhumbBudgetNearlyUsed
        expr: max by (kind, name, limit) (rhumb_budget_used_ratio) >= 0.8
        labels: {severity: ticket}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.name }} has used {{ $value | humanizePercentage }} of its {{ $labels.limit }}"
          do: "Run rhumb status limits. Raise the limit, or tell its users that requests will be refused until the month ends."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbbudgetnearlyused
      - alert: RhumbBudgetCountsNearlyFull
        expr: max(rhumb_budget_counts_fill_ratio) >= 0.8
        labels: {severity: ticket}
        annotations:
          summary: "This month's counts fill {{ $value | humanizePercentage }} of their room; beyond it, budgets can be exceeded"
          do: "Restart agents less often, or replace the monthly limits of many callers by one for their team."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbbudgetcountsnearlyfull
      - alert: RhumbPodsDown
        # Pods that are loading a model count as down, so the rule waits longer than most take.
        expr: >-
          sum by (region, model) (max by (region, model, state) (rhumb_agent_pods{state=~"gone|ejected"}))
          / sum by (region, model) (max by (region, model, state) (rhumb_agent_pods{state!="draining"})) >= 0.25
          and max by (region, model) (rhumb_agent_pods{state=~"ready|warming"}) > 0
          unless on (region) region:rhumb_agent_draining:max == 1
        for: 20m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the pods of {{ $labels.model }} in {{ $labels.region }} are down"
          do: "Run rhumb status pods to see each pod's reason."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbpodsdown
      - alert: RhumbNoFailoverCapacity
        # The threshold ignores a shortfall of a fraction of one request.
        expr: max by (model) (rhumb_director_failover_shortfall_slots) > 0.5
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.model }} would not survive the loss of one region at its recorded peak"
          do: "Open What if in the dashboard to see which loss, and add pods in the other regions."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbnofailovercapacity
      - alert: RhumbFailoverUnproven
        # One director's proof is enough. The delay lets a new model's own traffic prove its pods.
        expr: min by (model) (rhumb_director_failover_unproven) == 1
        for: 6h
        labels: {severity: ticket}
        annotations:
          summary: "It is unproven that {{ $labels.model }} would survive the loss of one region at its recorded peak"
          do: "Open What if in the dashboard, and run the commands that it advises."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbfailoverunproven
      - alert: RhumbDiscoveryFailing
        expr: >-
          max by (region, name) (rhumb_discovery_away
            * on (job, instance) group_left (region) max by (job, instance, region) (rhumb_agent_info)) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Agents in {{ $labels.region }} cannot list pods from the discovery source {{ $labels.name }}"
          do: "Search the agent's log for 'discovery source unavailable'. New pods get no requests until it is fixed."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbdiscoveryfailing

  - name: rhumb-daemons
    rules:
      - alert: RhumbNoDirector
        expr: >-
          max by (region) (rhumb_gossip_members{role="director", state="alive"}
            * on (job, instance) group_left (region) max by (job, instance, region) (rhumb_agent_info)) == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "No agent in {{ $labels.region }} is connected to a director"
          do: "Check that the directors are running and that the agents can reach their gossip port."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbnodirector
      - alert: RhumbDirectorCutOff
        expr: rhumb_director_cut_off == 1
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Director {{ $labels.instance }} reaches no region"
          do: "Check the director's network. It answers from its last view, and resolvers prefer its peers."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbdirectorcutoff
      - alert: RhumbDaemonDown
        # A target counts as a Rhumb daemon if it has exported rhumb_build_info, whatever its job's name.
        expr: up == 0 and on (job, instance) last_over_time(rhumb_build_info[1d])
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          do: "Read the scrape error on Prometheus's targets page, and check that the daemon is running."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbdaemondown
      - alert: RhumbDaemonStalled
        expr: rhumb_main_loop_stalled == 1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "The main loop of {{ $labels.instance }} has stopped"
          do: "Send the daemon SIGQUIT, which prints its stacks and ends it, and start it again."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbdaemonstalled
      - alert: RhumbOutputFailing
        # A single failure stays in the window for five minutes, so only repeated ones fire.
        expr: >-
          max by (job, instance) (
            increase(rhumb_log_lines_dropped_total[5m]) > 0
            or increase(rhumb_usage_writes_failed_total[5m]) > 0
            or increase(rhumb_limits_saves_failed_total[5m]) > 0
            or increase(rhumb_director_state_saves_failed_total[5m]) > 0)
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot write its log or one of its files"
          do: "Check the program that reads the daemon's log, and the volume that holds its files."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumboutputfailing
      - alert: RhumbUsageLost
        expr: >-
          max by (job, instance) (
            increase(rhumb_usage_records_dropped_total[15m]) > 0
            or increase(rhumb_usage_background_lost_total[15m]) > 0)
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has lost token usage, so bills will be too low"
          do: "Check the volume that holds the usage file, and search the log for 'background response'."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbusagelost
      - alert: RhumbReloadRefused
        expr: rhumb_config_last_reload_successful == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} rejected its new configuration and still uses the previous one"
          do: "Search the log for 'configuration not reloaded'. Fix the file before the daemon restarts."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbreloadrefused
      - alert: RhumbCertificateOrderFailing
        expr: rhumb_acme_failing == 1
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot obtain, renew or store its automatic TLS certificate"
          do: "Search the log for component=acme, and run rhumb check delegation."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbcertificateorderfailing
      - alert: RhumbCertificateExpiring
        expr: |
          rhumb_certificate_expiry_timestamp_seconds - time() < 14 * 86400
          unless rhumb_certificate_expiry_timestamp_seconds - time() > rhumb_certificate_lifetime_seconds / 4
          unless (
            rhumb_certificate_expiry_timestamp_seconds - time() < 2 * 86400
            unless rhumb_certificate_expiry_timestamp_seconds - time() > rhumb_certificate_lifetime_seconds / 10
          )
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          do: "Run rhumb invite NAME for a joined machine, or rhumb renew for another member. The daemon's log has the remedy for each certificate."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbcertificateexpiring
      - alert: RhumbCertificateExpiryImminent
        expr: |
          rhumb_certificate_expiry_timestamp_seconds - time() < 2 * 86400
          unless rhumb_certificate_expiry_timestamp_seconds - time() > rhumb_certificate_lifetime_seconds / 10
        labels: {severity: page}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} has expired or is about to"
          do: "Run rhumb invite NAME for a joined machine, or rhumb renew for another member. The daemon's log has the remedy for each certificate."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbcertificateexpiryimminent
