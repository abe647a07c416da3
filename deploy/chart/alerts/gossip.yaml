# Copied from deploy/alerts by make manifests. Do not edit.
# Prometheus alerts on gossip between the members of a fleet.
groups:
  - name: rhumb-gossip
    rules:
      - alert: RhumbRegionSilent
        # A region is silent after four missed 0.5 s heartbeats; 5 s rules out ordinary packet
        # loss. Only directors export rhumb_director_region_state, so the first condition ignores
        # agents. RhumbRegionLost covers lost regions, and a drained region may be shut down.
        expr: >-
          min by (region) (rhumb_gossip_status_age_seconds
            and on (job, instance, region) rhumb_director_region_state) > 5
          unless avg by (region) (rhumb_director_region_state{state="lost"}) > 0.5
          unless max by (region) (rhumb_director_region_state{state="draining"}) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "No director is receiving status updates from {{ $labels.region }}"
          do: "Check that the region's agents are alive (rhumb status members) and reachable from the directors."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbregionsilent
      - alert: RhumbStatusesLate
        # Only directors act on the age of a status, so the second line ignores agents.
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(rhumb_gossip_status_reached_age_seconds_bucket[5m])
            and on (job, instance) rhumb_director_plans_total)) > 1.2
        for: 10m # longer than the range, so that one burst does not alert
        labels: {severity: ticket}
        annotations:
          summary: "The 99th percentile of status age at {{ $labels.instance }} exceeds 1.2 s"
          do: "Check for packet loss between regions and for a backlog in rhumb_gossip_queue_length."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbstatuseslate
      - alert: RhumbMembersDisagree
        # Views differ briefly whenever a member joins or leaves, which happens repeatedly in a rollout.
        expr: sum by (instance) (rhumb_gossip_views{result=~"differs|silent"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Some members' view of the fleet differs from that of {{ $labels.instance }}"
          do: "Run rhumb status members to see which members differ and how."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbmembersdisagree
      - alert: RhumbMembersMissing
        # Fewer members than at the past hour's peak, not counting graceful departures or revoked
        # members. A restarted member rejoins within a minute, even at a new address.
        expr: >-
          sum by (instance, role) (rhumb_gossip_members{state="alive"}) + sum by (instance, role) (rhumb_gossip_members{state=~"left|refused"})
          < sum by (instance, role) (max_over_time(rhumb_gossip_members{state="alive"}[1h]))
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has lost contact with members of role {{ $labels.role }}"
          do: "Run rhumb status members to list dead members, then check whether they crashed or are unreachable."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbmembersmissing
      - alert: RhumbForgery
        # A series first appears with a value of 1, which increase does not count. The second part
        # therefore selects series that are new on a daemon that was already being scraped.
        expr: >-
          sum by (instance, reason) (
            increase(rhumb_gossip_refused_total{reason=~"forged|name|role|grant"}[10m]) > 0
            or (rhumb_gossip_refused_total{reason=~"forged|name|role|grant"} unless rhumb_gossip_refused_total offset 10m)
              and on (job, instance) rhumb_build_info offset 10m) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} rejected forged or unauthorized gossip records ({{ $labels.reason }})"
          do: "The log shows the signer and the claimed identity. If a certificate was stolen, run rhumb keygen revoke."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbforgery
      - alert: RhumbGossipDropped
        expr: sum by (instance, queue) (rate(rhumb_gossip_dropped_total[5m])) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is dropping messages from gossip queue {{ $labels.queue }}"
          do: "Check the instance for CPU saturation and for unreachable peers."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbgossipdropped
      - alert: RhumbAccessDiffers
        expr: max by (problem) (rhumb_director_access_problems) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "API keys or model routes are not the same everywhere ({{ $labels.problem }})"
          do: "Run rhumb status for the remedy, and rhumb changes for each agent's state."
          runbook_url: https://github.com/rhumb-lb/rhumb/blob/main/docs/runbook.md#rhumbaccessdiffers
