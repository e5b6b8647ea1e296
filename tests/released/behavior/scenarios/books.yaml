# Two months with stored plans, approval, the books and a sheet with check options.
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
  cashier.yaml: |
    security: {login: {user: cashier, secret: any}}
  container.yaml: |
    payouts: {currency: EUR, minimum: 20}
  plan.yaml: |
    payouts: {currency: EUR, pool: 600, budgets: {north: {rate: 10}}, cap: 350, steps: {90%: 1}, approval: true}
  fleet.csv: |
    name,url,owner,account,weight,group
    a,http://127.0.0.1/a,Ann Müller,DE02 1203 0000 0000 2020 51,40,north
    b,http://127.0.0.1/b,Bob,NL91ABNA0417164300,20,north
    p,http://127.0.0.1/p,Pia,pia@example.org,20,south
    w,http://127.0.0.1/w,Wes,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,10,south
  details.csv: |
    name,url,owner,connect,insecure,account holder,owner town,owner country
    a,https://127.0.0.1/a,Ann Müller,127.0.0.2,yes,Müller GmbH,Bonn,DE
  checks.csv: |
    id,name,url
    b,b,http://127.0.0.1/b
    b,b,tcp://127.0.0.2:22
  reply.xml: |
    <Document xmlns="urn:iso:std:iso:20022:tech:xsd:pain.002.001.10"><CstmrPmtStsRpt>
    <OrgnlGrpInfAndSts><OrgnlMsgId>m</OrgnlMsgId></OrgnlGrpInfAndSts><OrgnlPmtInfAndSts><TxInfAndSts>
    <OrgnlEndToEndId>Dec-C776E99FA47EE698</OrgnlEndToEndId><TxSts>RJCT</TxSts><StsRsnInf><Rsn><Cd>AC04</Cd></Rsn></StsRsnInf>
    </TxInfAndSts></OrgnlPmtInfAndSts></CstmrPmtStsRpt></Document>
steps:
  apply the sheet: fleet apply fleet.csv
  add options and details: fleet apply details.csv
  export the fleet: fleet export | text
  December ends: until 2027-01-02
  give a bonus: money adjust pia 25 --reason disk --id t-1
  repeat the bonus: money adjust pia 25 --reason disk --id t-1
  reuse its id: money adjust pia 30 --reason disk --id t-1
  move a part: money move pia wes --amount 5 --reason sale --id t-2
  cashier gives a bonus: money adjust pia 1 --reason disk --id t-3 --config cashier.yaml
  pay December: payout Dec --period 2026-12 --sepa dec.xml --paypal dec.csv --json | payments:id,amount,state
  copy without the payer's details: payout Dec --sepa copy.xml --config cashier.yaml
  preview the bank's reply: money reconcile reply.xml --dry-run
  reconcile: money reconcile reply.xml
  reissue: SUPER_NODE_PAYOUTS__PAYER_BIC=COBADEFFXXX payout Dec --sepa reissued.xml --reissue
  repeat it without the variable: payout Dec --sepa reissued.xml
  mark December: payout Dec --paid --csv | csv:12
  confirm by hand: money confirm Dec-937B437266400790
  return a payment: money return Dec-EAD3A4652C53ABA4 --reason unclaimed
  reissue what has come back: payout Dec --paypal nothing.csv --reissue
  balances after the returns: money balances --json | owners:owner,credited,owed,pending,paid
  correct an account: cli OWNER SET Bob ACCOUNT BE68539007547034
  pay one owner again: payout Dec-2 --owed --owner bob --sepa dec-2.xml
  repeat that job: payout Dec-2 --owed --owner bob --sepa dec-2.xml
  reuse the name for another owner: payout Dec-2 --owed --owner pia --sepa dec-3.xml
  mark the second payout: payout Dec-2 --paid
  preview a plan: plan set plan.yaml --dry-run
  change a paid period's plan: plan set plan.yaml --from 2026-12
  set the plan: plan set plan.yaml
  restart with the old file: restart
  show the plan: plan show --json | period plan.pool plan.cap approval
  an outage: until 2027-01-08 b
  January ends: until 2027-02-02
  preview with the nodes' own variable: SUPER_NODE_PAYOUTS__POOL=1000 payout Jan --period 2027-01 --config container.yaml --dry-run --json | plan.pool
  pay January: payout Jan --period 2027-01 --json | needs_approval remainder owners:owner,amount,carried
  export without approval: payout Jan --sepa jan.xml
  approve one's own payout: payout Jan --approve --yes
  approve: payout Jan --approve --config cashier.yaml --yes
  export January: payout Jan --sepa jan.xml --safe jan.csv
  mark January: payout Jan --paid
  list the payments: money payments --json | payments:payout,owner,amount,state
  list an owner's entries: money entries bob --json | entries:kind,amount
  close the year: money balances --year 2026 --csv --xlsx 2026.xlsx | csv:7
  add a second check: fleet apply checks.csv --json | changes:action,id
