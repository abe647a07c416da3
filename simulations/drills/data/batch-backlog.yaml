about: >-
  Users on three continents follow their daily curves, while a job of low priority asks for more than
  the fleet has left. The job must fill the idle regions without delaying users or moving their answers.
rival: >-
  A balancer without priorities queues users behind the job. One that only orders its queue still
  lets the job hold every slot.
for: 4m
warm: 40s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 3, slots: 16}]}
    - {name: us-west, at: aws/us-west-2, models: [{name: llama, pods: 3, slots: 16}]}
    - {name: ap-northeast, at: aws/ap-northeast-1, models: [{name: llama, pods: 3, slots: 16}]}
clients: {places: [{at: GB, weight: 1}, {at: US, weight: 1}, {at: JP, weight: 1}]}
load:
  - {fill: 0.35, shape: diurnal, peak: 1.7, day: 4m}
  - {fill: 0.55, priority: low, answer: {median: 400, sigma: 0.5}}
want:
  - {errors: 0, cut_streams: 0, ttft_p99: <2s}
