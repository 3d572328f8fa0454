# The rules of STYLE.md that standard linters can check; internal/test/arch checks the others.
# `make lint` runs the pinned version of golangci-lint on every module.
version: "2"

run:
  allow-serial-runners: true
  build-tags: [deploy, hosts, largestore, lint, root, scaleout, screenshots, seaweedfs, timed]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false

linters:
  default: standard
  enable: [depguard, forbidigo, funlen, godox, revive]

  settings:
    depguard:
      rules:
        pure:
          list-mode: strict
          # The deterministic packages. internal/test/arch reads this list too.
          files:
            - "!$test"
            - ${config-path}/internal/base/admission/**
            - ${config-path}/internal/base/auth/**
            - ${config-path}/internal/base/codec/**
            - ${config-path}/internal/base/flow/**
            - ${config-path}/internal/base/invariants/**
            - ${config-path}/internal/base/quorum/**
            - ${config-path}/internal/base/shard/**
            - ${config-path}/internal/base/wire/**
            - ${config-path}/internal/cluster/control/**
            - ${config-path}/internal/cluster/directory/**
            - ${config-path}/internal/cluster/group/**
            - ${config-path}/internal/cluster/placement/**
            - ${config-path}/internal/cluster/planner/**
            - ${config-path}/internal/cluster/protocol/**
            - ${config-path}/internal/cluster/route/**
            - ${config-path}/internal/host/**
            - ${config-path}/internal/lab/bulletin/**
            - ${config-path}/internal/lab/wideops/**
            - ${config-path}/internal/pbft/**
            - ${config-path}/internal/server/multihost/**
            - ${config-path}/internal/session/**
            - ${config-path}/internal/state/attribution/**
            - ${config-path}/internal/state/changes/**
            - ${config-path}/internal/state/engine/**
            - ${config-path}/internal/state/eventrow/**
            - ${config-path}/internal/state/events/**
            - ${config-path}/internal/state/keyscan/**
            - ${config-path}/internal/state/loss/**
            - ${config-path}/internal/state/merkle/**
            - ${config-path}/internal/state/packed/**
            - ${config-path}/internal/state/proof/**
            - ${config-path}/internal/state/readindex/**
            - ${config-path}/internal/state/readtxn/**
            - ${config-path}/internal/state/rowdigest/**
            - ${config-path}/internal/state/rowstore/**
            - ${config-path}/internal/state/shape/**
            - ${config-path}/internal/state/split/**
            - ${config-path}/internal/state/subscription/**
            - ${config-path}/internal/state/trail/**
            - ${config-path}/internal/state/twophase/**
            - ${config-path}/kv/**
            - ${config-path}/machine/**
            - ${config-path}/sim/**
          # No clock, lock, randomness or I/O. A trailing $ leaves out the packages below a path.
          # internal/test/arch limits the imports within this module to pure packages, and package time to its types and units.
          allow: [bytes$, cmp$, container/heap$, crypto/ed25519$, crypto/sha256$, crypto/sha512$, encoding/binary$,
            encoding/hex$, errors$, fmt$, iter$, maps$, math/bits$, net/netip$, slices$, sort$, strconv$, strings$, time$, unicode/utf8$,
            github.com/tagma-db/tagma/]
    forbidigo:
      analyze-types: true
      exclude-godoc-examples: false
      forbid:
        - pattern: ^time\.Sleep$
          msg: tests do not sleep; wait for the condition, or use testing/synctest
        - pattern: ^testing\.\w+\.Skip
          msg: tests do not skip; a test that needs a special machine is a make target that fails without it
    funlen:
      lines: 68 # 70 with the function's first and last line
      statements: -1
      ignore-comments: false
    govet:
      disable: [inline] # the others are exactly the analysers of `go vet`
    godox:
      keywords: [TODO, FIXME, XXX]
    revive:
      rules:
        - name: file-length-limit
          arguments: [{max: 500}]
        - name: package-comments

  exclusions:
    generated: disable
    rules:
      # The house rules cover the main module only.
      - linters: [depguard, forbidigo, funlen, godox, revive]
        path: ^(bench|gateway/clients|internal/tool/console/browsertest)/

      # The simulator needs seeded randomness and the linearizability checker.
      - {linters: [depguard], path: ^sim/, text: "import '(math/rand/v2|github.com/anishathalye/porcupine)'"}
      # Its liar and its measure of memory must cover fields that nobody has told them of.
      - {linters: [depguard], path: ^sim/internal/(fields|heapwalk|unscripted)/, text: "import 'reflect'"}
      # It asks once, at the start, whether the process is a test; no result depends on that.
      - {linters: [depguard], path: ^internal/base/invariants/, text: "import '(os|testing)'"}
      # The lock guards the nodes that a background job hands to the loop; no result depends on it.
      - {linters: [depguard], path: ^internal/state/rowstore/, text: "import '(hash/crc32|sync)'"}

      - {linters: [forbidigo], path-except: _test\.go$, text: tests do not sleep}
      # A machine under test there has a goroutine that outlives its call.
      - {linters: [forbidigo], path: ^sim/unusual_test\.go$, text: tests do not sleep}
      # testenv.FullTier and testenv.LongTier leave a test to a slower tier.
      - {linters: [forbidigo], path: ^internal/test/testenv/tier\.go$, text: tests do not skip}

      # An issue's number excuses a promise. godox shortens its text, and points at the first line of a block comment.
      - {linters: [godox], text: "#[0-9]+"}
      - {linters: [godox], source: "#[0-9]+"}
      - {linters: [revive], text: package comment should be of the form}

      # These tests are long because of their tables. A length may only shrink.
      - {linters: [funlen], path: ^internal/cli/evidence_test\.go$, text: 'TestVerifyNeedsNoCluster. is too long \(71 '}
      - {linters: [funlen], path: ^internal/cli/refuse_test\.go$, text: 'TestStartRefuses. is too long \(70 '}
      - {linters: [funlen], path: ^internal/cli/root_test\.go$, text: 'TestUsageErrors. is too long \(72 '}
      - {linters: [funlen], path: ^internal/tool/health/verdict_test\.go$, text: 'TestJudge. is too long \(69 '}
      - {linters: [funlen], path: ^kv/access_test\.go$, text: 'TestAuthority. is too long \(86 '}

      # The standard linters leave out the files of the first release, wherever they have moved.
      # govet leaves out only those of nested modules, because it stands in for `go vet ./...` in CI.
      - linters: [errcheck, ineffassign, staticcheck, unused]
        # scripts/released-files.sh writes the rest of this file.
        path: "^(\
          client/(client|client_test|doc|error|evidence|evidence_test|key_test|kv|kv_test|lock|login|pages|pages_test|survey|survey_test|watch|watch_test)|\
          client/internal/conn/(loop|loop_test|members|members_test|questions_test)|\
          cmd/tagma/(main)|\
          cmd/tagma-live/(main)|\
          examples/(examples_test)|\
          examples/counter/(main|main_test)|\
          examples/ledger/(main)|\
          gateway/(auth|cluster|convert|counts|doc|errors|forget|gateway|http|kv|lease|locks|maintenance|metrics|splitter|users|v1|v1txn|watch|watch_test)|\
          gateway/clients/(authority_test|cluster_test|differences_test|doc|elsewhere_test|etcdctl_test|events_test|forget_test|full_test|generate_test|guides_test|histories_test|http_test|import_test|leases_test|locks_test|members_test|neighbours_test|pages_test|passwords_test|ranges_test|recipes_test|restarts_test|room_test|rules_test|speed_test|streams_test|watches_test)|\
          gateway/clients/smoke/testserver/(test_server)|\
          internal/base/admission/(ratelimit_test)|\
          internal/base/auth/(auth|auth_test|doc)|\
          internal/base/edverify/(verify|verify_test)|\
          internal/base/flow/(fifo)|\
          internal/base/quorum/(doc|quorum|quorum_test)|\
          internal/base/spool/(spool|spool_test)|\
          internal/base/wire/(codec|doc|frame|wire_test)|\
          internal/cli/(access|access_linux_test|backup|backup_test|bench|bench_test|byzantine|check|cluster_test|commands_test|compaction|config|del|demo|dump|evidence|evidence_test|flags|formats_test|gateway|get|group|import|import_test|init|lease|load|load_test|lock|node|node_test|print|print_test|progress|put|recover|recover_test|refuse_test|root|root_test|sim|snapshot|start|status|txn|txn_test|version|watch)|\
          internal/cluster/files/(genesis|genesis_test|key|recovered|recovered_test)|\
          internal/cluster/placement/(change|configuration|doc|fuzz_test|placement_test)|\
          internal/host/(attacks_test|behind_test|bench_test|carry|certificates_test|checkpoint|checkpoint_test|diskerror_test|doc|epoch|epoch_test|evidence|evidence_test|flood_test|fuzz_test|handover_test|held|host|host_test|install|keys_test|late_test|read_test|receive|remains|remains_test|retire|serve|serve_test|starve_test|transfer|trees_test|wanted_test|watch)|\
          internal/host/exec/(cost_test|due|execute|rows|session)|\
          internal/lab/live/(attackers|attacks|history|kills|ledger|live_test|load|plot|proc_linux|proc_other|profiles|soak)|\
          internal/lab/proxy/(proxy)|\
          internal/lab/testbed/(process)|\
          internal/pbft/(admission_test|ahead_test|attacks_test|bodies|catchup_test|checkpoint|doc|early_test|effects|evidence|group_test|held|hide_test|inactive_test|latency_test|newview|normal|pool_test|reach_test|read|read_test|record|record_test|replica|rest|restore|state|status|timed_test|timer|viewchange|views_test)|\
          internal/pbft/content/(archive)|\
          internal/pbft/message/(book|book_test|charge|charge_test|codec_test|compound|config|convict|convict_test|epoch|epoch_test|message|open|read|state|thread|thread_test|watch)|\
          internal/session/(client|reading|reading_test|watch|withdraw|withdraw_test)|\
          internal/state/merkle/(adversary_test|apply|bench_test|diff|diff_test|doc|fuzz_test|golden_test|hash|keeper_test|list|list_test|model_test|node|proof|proof_test|shape|stand|store_test|tree|verify)|\
          internal/state/storage/(bench_test|crashfile|crashfs|direct|direct_linux|direct_other|doc|files|files_test|flip_test|fs|gate|log|log_test|logcrash_test|memrows|open|pebblerows|readback|readback_linux|readback_other|record|room|room_test|rows|rows_test|scrub|segment)|\
          internal/test/arch/(arch_test|attacks|doc|docs|hygiene|maps|pure|rooms|rules_test|texts_test|tree)|\
          internal/test/modules/(doc|modules_test)|\
          internal/test/mutation/(doc|mutation)|\
          internal/tool/demo/(child|proc_linux|proc_notlinux|proc_other|proc_unix)|\
          internal/tool/etcdmigrate/(snapshot_test)|\
          internal/tool/health/(explain|verdict|verdict_test)|\
          internal/tool/load/(bench|cpu)|\
          internal/tool/records/(job_test|jsonl_test)|\
          internal/tool/recovercmd/(quorum)|\
          internal/tool/txntext/(parse)|\
          internal/transport/(bench_test|conn|dial|direct|direct_test|doc|event|frame|frame_test|identity|inbox|inbox_test|link|link_test|queue|refuse_test|server|socket|socket_linux|socket_other|time_test|world_test)|\
          kv/(access|access_test|bench_test|change|clash|code|compact|compact_test|doc|execute|execute_test|fuzz_test|generate_test|golden_test|layout_test|lease|lease_test|limits_test|model_test|op|opcodec|pebble_test|range|replay|replay_test|result|rows|rows_test|store|users)|\
          machine/(doc|machine)|\
          node/(address_test|backup_test|bench_test|disk_test|doc|evidence|evidence_test|flood_test|folder_test|full_test|join|join_test|keys_test|loop|monitor|monitor_test|node|node_test|renew|salvage_test|scrub|scrub_test|transfer_test|worker)|\
          node/internal/backup/(backup)|\
          node/internal/datadir/(dir)|\
          node/internal/recovery/(salvage)|\
          sim/(access_test|ambush|behaviour|burden|campaign_test|check|chooser|client|court|decay|decay_test|disk|divide|divide_test|doc|epoch|fault|ideal|lease_test|leave|linear|marks|mutate|network|node|outage|outage_test|plan|queue|reads|reads_test|run|script|script_test|service|service_test|sim_test|store|watch_test|world)|\
          sim/mutants/(doc|mutants_test|table))\\.go$"
      - linters: [govet]
        path: "^(\
          gateway/clients/(authority_test|cluster_test|differences_test|doc|elsewhere_test|etcdctl_test|events_test|forget_test|full_test|generate_test|guides_test|histories_test|http_test|import_test|leases_test|locks_test|members_test|neighbours_test|pages_test|passwords_test|ranges_test|recipes_test|restarts_test|room_test|rules_test|speed_test|streams_test|watches_test)|\
          gateway/clients/smoke/testserver/(test_server))\\.go$"
