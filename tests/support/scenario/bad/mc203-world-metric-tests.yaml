version: 1
scenarios: mesh-scenarios.yaml
tests:
  - world: {metrics vanish: {names: [mesh_shards_ownd]}}
    expect: inconclusive
  - world:
      series: {mesh_shards_owned: {good: 12, bad: 9}}
    expect: pass
  - world:
      series: {'mesh_shards_owned{zone="a"}': {good: 12, bad: 9}, mesh_shards: {good: 1, bad: 0}}
    expect: pass
  - world: {series: {mesh_shard_owned: {good: 1, bad: 0}}}
    expect: pass
