# $ fleet apply fleet.csv
apply the sheet:
  exit: 0

# $ fleet apply details.csv
add options and details:
  exit: 0

# $ fleet export
export the fleet:
  exit: 0
  text:
  - name,url,owner,email,account,account holder,owner town,owner country,weight,id,group,status,text,within,cert,method,body,header,json,fresh,redirects,send,connect,insecure
  - a,https://127.0.0.1/a,Ann Müller,,DE02120300000000202051,Müller GmbH,Bonn,DE,40,a,north,,,,,,,,,,,,'127.0.0.2,yes
  - b,http://127.0.0.1/b,Bob,,NL91ABNA0417164300,,,,20,b,north,,,,,,,,,,,,,
  - p,http://127.0.0.1/p,Pia,,pia@example.org,,,,20,p,south,,,,,,,,,,,,,
  - w,http://127.0.0.1/w,Wes,,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,,,,10,w,south,,,,,,,,,,,,,

# $ money adjust pia 25 --reason disk --id t-1
give a bonus:
  exit: 0

# $ money adjust pia 25 --reason disk --id t-1
repeat the bonus:
  exit: 0

# $ money adjust pia 30 --reason disk --id t-1
reuse its id:
  exit: 1

# $ money move pia wes --amount 5 --reason sale --id t-2
move a part:
  exit: 0

# $ money adjust pia 1 --reason disk --id t-3 --config cashier.yaml
cashier gives a bonus:
  exit: 1

# $ payout Dec --period 2026-12 --sepa dec.xml --paypal dec.csv --json
pay December:
  exit: 0
  payments:
  - id='Dec-C776E99FA47EE698' amount='222.22' state='exported'
  - id='Dec-EAD3A4652C53ABA4' amount='242.22' state='exported'
  - id='Dec-937B437266400790' amount='116.11' state='due'
  - id='Dec-F8C40E97587DC61F' amount='444.44' state='exported'
  dec.csv:
  - pia@example.org,242.22,EUR,Dec-EAD3A4652C53ABA4,Payout Dec for 2026-12,PAYPAL
  dec.xml:
  - '2027-01-02'
  - DE89370400440532013000
  - Dec-C776E99FA47EE698 222.22 Bob NL91ABNA0417164300 Payout Dec for 2026-12
  - Dec-F8C40E97587DC61F 444.44 Muller GmbH Bonn DE DE02120300000000202051 Payout Dec for 2026-12
  - sha256 b858dc2df5b53c9e

# $ payout Dec --sepa copy.xml --config cashier.yaml
copy without the payer's details:
  exit: 0
  copy.xml:
  - '2027-01-02'
  - DE89370400440532013000
  - Dec-C776E99FA47EE698 222.22 Bob NL91ABNA0417164300 Payout Dec for 2026-12
  - Dec-F8C40E97587DC61F 444.44 Muller GmbH Bonn DE DE02120300000000202051 Payout Dec for 2026-12
  - sha256 b858dc2df5b53c9e

# $ money reconcile reply.xml --dry-run
preview the bank's reply:
  exit: 0

# $ money reconcile reply.xml
reconcile:
  exit: 0

# $ SUPER_NODE_PAYOUTS__PAYER_BIC=COBADEFFXXX payout Dec --sepa reissued.xml --reissue
reissue:
  exit: 0
  reissued.xml:
  - '2027-01-02'
  - DE89370400440532013000
  - Dec-F8C40E97587DC61F 444.44 Muller GmbH Bonn DE DE02120300000000202051 Payout Dec for 2026-12
  - sha256 1351a0c6524593e6

# $ payout Dec --sepa reissued.xml
repeat it without the variable:
  exit: 0

# $ payout Dec --paid --csv
mark December:
  exit: 0
  csv:
  - payout,period,owner,name,account,amount,currency,carried,note,serial,state,debt
  - Dec,2026-12,Bob,Bob,NL91ABNA0417164300,222.22,EUR,0.00,,1798848000,returned,
  - Dec,2026-12,Pia,Pia,pia@example.org,242.22,EUR,0.00,,1798848000,paid,
  - Dec,2026-12,Wes,Wes,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,116.11,EUR,0.00,,1798848000,due,
  - Dec,2026-12,ann-muller,Ann Müller,DE02120300000000202051,444.44,EUR,0.00,,1798848000,paid,

# $ money confirm Dec-937B437266400790
confirm by hand:
  exit: 0

# $ money return Dec-EAD3A4652C53ABA4 --reason unclaimed
return a payment:
  exit: 0

# $ payout Dec --paypal nothing.csv --reissue
reissue what has come back:
  exit: 1

# $ money balances --json
balances after the returns:
  exit: 0
  owners:
  - owner='Bob' credited='222.22' owed='222.22' pending='0.00' paid='0.00'
  - owner='Pia' credited='242.22' owed='242.22' pending='0.00' paid='0.00'
  - owner='Wes' credited='116.11' owed='0.00' pending='0.00' paid='116.11'
  - owner='ann-muller' credited='444.44' owed='0.00' pending='0.00' paid='444.44'

# $ cli OWNER SET Bob ACCOUNT BE68539007547034
correct an account:
  exit: 0

# $ payout Dec-2 --owed --owner bob --sepa dec-2.xml
pay one owner again:
  exit: 0
  dec-2.xml:
  - '2027-01-02'
  - DE89370400440532013000
  - Dec-2-B17539E450734321 222.22 Bob BE68539007547034 Payout Dec-2
  - sha256 c29a67c1ee00286d

# $ payout Dec-2 --owed --owner bob --sepa dec-2.xml
repeat that job:
  exit: 0

# $ payout Dec-2 --owed --owner pia --sepa dec-3.xml
reuse the name for another owner:
  exit: 1

# $ payout Dec-2 --paid
mark the second payout:
  exit: 0

# $ plan set plan.yaml --dry-run
preview a plan:
  exit: 0

# $ plan set plan.yaml --from 2026-12
change a paid period's plan:
  exit: 1

# $ plan set plan.yaml
set the plan:
  exit: 0

# $ plan show --json
show the plan:
  exit: 0
  period: 2027-01
  plan.pool: '600.00'
  plan.cap: '350.00'
  approval: true

# $ SUPER_NODE_PAYOUTS__POOL=1000 payout Jan --period 2027-01 --config container.yaml --dry-run --json
preview with the nodes' own variable:
  exit: 2

# $ payout Jan --period 2027-01 --json
pay January:
  exit: 0
  needs_approval: true
  remainder: '100.00'
  owners:
  - owner='Bob' amount='0.00' carried='0.00'
  - owner='Pia' amount='592.22' carried='0.00'
  - owner='Wes' amount='200.00' carried='0.00'
  - owner='ann-muller' amount='350.00' carried='0.00'

# $ payout Jan --sepa jan.xml
export without approval:
  exit: 1

# $ payout Jan --approve --yes
approve one's own payout:
  exit: 1

# $ payout Jan --approve --config cashier.yaml --yes
approve:
  exit: 0

# $ payout Jan --sepa jan.xml --safe jan.csv
export January:
  exit: 0
  jan.csv:
  - token_type,token_address,receiver,amount,id
  - erc20,0x1aBaEA1f7C830bD89Acc67eC4af516284b1bC33c,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,200.00,
  jan.xml:
  - '2027-02-02'
  - DE89370400440532013000
  - Jan-7B52ACFEA92265B3 350.00 Muller GmbH Bonn DE DE02120300000000202051 Payout Jan for 2027-01
  - sha256 43e05c15c0ae5d7a

# $ payout Jan --paid
mark January:
  exit: 0

# $ money payments --json
list the payments:
  exit: 0
  payments:
  - payout='Dec' owner='Bob' amount='222.22' state='returned'
  - payout='Dec' owner='Pia' amount='242.22' state='returned'
  - payout='Dec' owner='Wes' amount='116.11' state='paid'
  - payout='Dec' owner='ann-muller' amount='444.44' state='paid'
  - payout='Dec-2' owner='Bob' amount='222.22' state='paid'
  - payout='Jan' owner='Pia' amount='592.22' state='due'
  - payout='Jan' owner='Wes' amount='200.00' state='paid'
  - payout='Jan' owner='ann-muller' amount='350.00' state='paid'

# $ money entries bob --json
list an owner's entries:
  exit: 0
  entries:
  - kind='earned' amount='222.22'
  - kind='due' amount='222.22'
  - kind='returned' amount='222.22'
  - kind='due' amount='222.22'
  - kind='paid' amount='222.22'

# $ money balances --year 2026 --csv --xlsx 2026.xlsx
close the year:
  exit: 0
  csv:
  - owner,name,currency,opening,credited,paid,closing
  - Bob,Bob,EUR,0.00,222.22,0.00,222.22
  - Pia,Pia,EUR,0.00,222.22,0.00,222.22
  - Wes,Wes,EUR,0.00,111.11,0.00,111.11
  - ann-muller,Ann Müller,EUR,0.00,444.44,0.00,444.44
  2026.xlsx: written

# $ fleet apply checks.csv --json
add a second check:
  exit: 0
  changes:
  - action='change' id='b'
