zone:
  names:
    - {name: any, answers: 1}
    - {name: own, model: llama}
director:
  dns: {listen: ["192.0.2.53:5353"]}
  hold: null
