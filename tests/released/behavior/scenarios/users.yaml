# Jobs whose users have narrow permissions, in a users file that was written for 0.9.0.
plain_ids: true
files:
  config.yaml: |
    security: {users_file: users.acl, insecure: true}
    payouts:
      currency: EUR
      pool: 1000
      minimum: 20
      payer_name: Community Network
      payer_iban: DE89370400440532013000
      token: "0x1aBaEA1f7C830bD89Acc67eC4af516284b1bC33c"
  users.acl: |
    user default on nopass ~* &* +@all
    user cashier on nopass ~* +@connection +@rewards +reward|adjust +raft|info +follower|list +follower|info +period|start +period|record +period|commit +period|page +owner|list +fleet|list +fleet|audit
    user narrow on nopass ~* +@connection +raft|info +reward +period|list +period|shares +period|start +period|record +period|commit +period|page +follower|list +follower|info +owner|list +fleet|list +fleet|audit
    user reader on nopass ~* +@connection +raft|info +reward|payouts +period|list +period|shares +period|page +owner|list
    user reporter on nopass ~* +@connection +raft|info +reward +period +owner|list
    user editor on nopass ~* +@connection +@transaction +raft|info +follower|info +follower|set +owner|set +owner|list +fleet|list +fleet|lease +fleet|apply
  cashier.yaml: |
    security: {login: {user: cashier, secret: any}}
    payouts: {currency: EUR, pool: 1000, minimum: 20, payer_name: Community Network, payer_iban: DE89370400440532013000}
  narrow.yaml: |
    security: {login: {user: narrow, secret: any}}
    payouts: {currency: EUR, pool: 1000, minimum: 20, payer_name: Community Network, payer_iban: DE89370400440532013000}
  reader.yaml: |
    security: {login: {user: reader, secret: any}}
    payouts: {currency: EUR, pool: 1000, minimum: 20, payer_name: Community Network, payer_iban: DE89370400440532013000}
  reporter.yaml: |
    security: {login: {user: reporter, secret: any}}
    payouts: {currency: EUR, pool: 1000, minimum: 20, payer_name: Community Network, payer_iban: DE89370400440532013000}
  editor.yaml: |
    security: {login: {user: editor, secret: any}}
    payouts: {currency: EUR, pool: 1000, minimum: 20, payer_name: Community Network, payer_iban: DE89370400440532013000}
  fleet.csv: |
    name,url,owner,account,weight,group
    a,http://127.0.0.1/a,Ann Müller,DE02 1203 0000 0000 2020 51,40,north
    b,http://127.0.0.1/b,Bob,NL91ABNA0417164300,20,north
    p,http://127.0.0.1/p,Pia,pia@example.org,20,south
    w,http://127.0.0.1/w,Wes,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,10,south
steps:
  editor applies the sheet: fleet apply fleet.csv --config editor.yaml
  cashier applies the sheet: fleet apply fleet.csv --config cashier.yaml
  December ends: until 2027-01-02
  reporter reports: rewards --period 2026-12 --config reporter.yaml --json | followers:follower,points
  narrow user reports: rewards --period 2026-12 --config narrow.yaml
  reader previews: payout Dec --period 2026-12 --dry-run --config reader.yaml --json | total
  reader pays: payout Dec --period 2026-12 --config reader.yaml
  cashier pays by mistake: payout Wrong --period 2026-11 --config cashier.yaml --pool 1000
  reporter undoes: payout Wrong --undo --config reporter.yaml --yes
  cashier undoes: payout Wrong --undo --config cashier.yaml
  cashier pays: payout Dec --period 2026-12 --config cashier.yaml --json | total
  reader exports first: payout Dec --sepa reader.xml --config reader.yaml
  reader marks: payout Dec --paid --config reader.yaml
  cashier exports: payout Dec --sepa dec.xml --config cashier.yaml
  cashier marks: payout Dec --paid --config cashier.yaml
  reporter lists: payouts --config reporter.yaml --json | payouts:payout,state
  January ends: until 2027-02-02
  narrow user pays: SUPER_NODE_PAYOUTS__RATE=2 payout Jan --period 2027-01 --sepa jan.xml --config narrow.yaml
  narrow user marks: payout Jan --paid --config narrow.yaml
