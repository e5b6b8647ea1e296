# $ fleet apply fleet.csv --dry-run --json
preview the sheet:
  exit: 0
  applied: false
  changes:
  - kind='owner' action='add' id='ann-muller'
  - kind='owner' action='add' id='Bob'
  - kind='owner' action='add' id='Pia'
  - kind='owner' action='add' id='Wes'
  - kind='owner' action='add' id='Sam'
  - kind='follower' action='add' id='a'
  - kind='follower' action='add' id='b'
  - kind='follower' action='add' id='p'
  - kind='follower' action='add' id='w'
  - kind='follower' action='add' id='small'
  - kind='follower' action='add' id='homeless'

# $ fleet apply fleet.csv
apply the sheet:
  exit: 0

# $ fleet apply fleet.csv --prune --json
apply it again:
  exit: 0
  applied: true
  changes: []

# $ fleet export exported.csv
export the fleet:
  exit: 0
  exported.csv:
  - "\uFEFFname,url,owner,email,account,weight,id,group,status,text,within,cert,method,body,header,json,fresh,redirects,send"
  - a,http://127.0.0.1/a,Ann Müller,,DE02120300000000202051,40,a,north,,,,,,,,,,,
  - b,http://127.0.0.1/b,Bob,,NL91ABNA0417164300,20,b,north,,,,,,,,,,,
  - p,http://127.0.0.1/p,Pia,,pia@example.org,20,p,south,,,,,,,,,,,
  - w,http://127.0.0.1/w,Wes,,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,10,w,south,,,,,,,,,,,
  - small,http://127.0.0.1/small,Sam,,AT611904300234573201,1,small,south,,,,,,,,,,,
  - homeless,http://127.0.0.1/homeless,,,,9,homeless,,,,,,,,,,,,
  - ''

# $ fleet export exported.csv
export over a file:
  exit: 1

# $ fleet apply exported.csv --json
apply the export:
  exit: 0
  changes: []

# $ fleet list --down --json
list what is down:
  exit: 0
  followers:
  - id='b' health='down' owner='Bob'
  - id='p' health='down' owner='Pia'

# $ payout Dec --period current --dry-run --json
preview the running period:
  exit: 0
  state: dry run
  owners:
  - owner='Bob' amount='164.55' carried='0.00'
  - owner='Pia' amount='164.55' carried='0.00'
  - owner='Sam' amount='0.00' carried='11.73'
  - owner='Wes' amount='117.36' carried='0.00'
  - owner='ann-muller' amount='469.47' carried='0.00'
  - owner='service:homeless' amount='0.00' carried='105.62'

# $ payout Dec --period 2026-12
pay too early:
  exit: 1

# $ fleet excuse t-1 --follower p --from 2026-12-10T00:00Z --until 2026-12-12T00:00Z --reason switch
excuse before the payout:
  exit: 0

# $ rewards --period 2026-12 --csv --xlsx rewards.xlsx
report December:
  exit: 0
  csv:
  - follower,owners,weight,up_s,down_s,maintenance_s,unmeasured_s,uptime_percent,unmeasured_percent,points
  - a,ann-muller,40.0,2678400.0,0.0,0.0,0.0,100.0,0.0,24800
  - b,Bob,20.0,2332800.0,345600.0,0.0,0.0,87.1,0.0,10000
  - homeless,,9.0,2678400.0,0.0,0.0,0.0,100.0,0.0,5580
  - p,Pia,20.0,2332800.0,172800.0,172800.0,0.0,93.1,0.0,10000
  - small,Sam,1.0,2678400.0,0.0,0.0,0.0,100.0,0.0,620
  - w,Wes,10.0,2678400.0,0.0,0.0,0.0,100.0,0.0,6200
  rewards.xlsx: written

# $ payout Dec --period 2026-12 --dry-run --sepa dry.xml
dry run with a file:
  exit: 2

# $ payout Wrong --period 2026-12 --pool 10000 --json
pay with a wrong pool:
  exit: 0
  state: new
  total: '9062.86'

# $ payout Wrong --undo --json
undo:
  exit: 0
  state: undone
  claims:
  - follower='a' points=24800
  - follower='b' points=10000
  - follower='p' points=10000
  - follower='w' points=6200
  - follower='small' points=620
  - follower='homeless' points=5580

# $ payout Wrong --period 2026-12
reuse the undone name:
  exit: 1

# $ payout Dec --period 2026-12 --sepa dec.xml --paypal dec-paypal.csv --safe dec-safe.csv --xlsx dec.xlsx --json
pay December:
  exit: 0
  state: new
  total: '895.86'
  carried: '104.12'
  remainder: '0.02'
  owners:
  - owner='Bob' amount='181.37' carried='0.00'
  - owner='Pia' amount='193.88' carried='0.00'
  - owner='Sam' amount='0.00' carried='10.41'
  - owner='Wes' amount='104.12' carried='0.00'
  - owner='ann-muller' amount='416.49' carried='0.00'
  - owner='service:homeless' amount='0.00' carried='93.71'
  payment_files.files:
  - format='sepa' path='dec.xml' payments=2 total='597.86'
  - format='safe' path='dec-safe.csv' payments=1 total='104.12'
  - format='paypal' path='dec-paypal.csv' payments=1 total='193.88'
  dec-paypal.csv:
  - pia@example.org,193.88,EUR,Dec-EAD3A4652C53ABA4,Payout Dec for 2026-12,PAYPAL
  dec-safe.csv:
  - token_type,token_address,receiver,amount,id
  - erc20,0x1aBaEA1f7C830bD89Acc67eC4af516284b1bC33c,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,104.12,
  dec.xlsx: written
  dec.xml:
  - '2027-01-02'
  - DE89370400440532013000
  - Dec-C776E99FA47EE698 181.37 Bob NL91ABNA0417164300 Payout Dec for 2026-12
  - Dec-F8C40E97587DC61F 416.49 Ann Muller DE02120300000000202051 Payout Dec for 2026-12
  - sha256 c72a12ba894c072a

# $ payout Dec --period 2026-12 --sepa dec.xml --paypal dec-paypal.csv --safe dec-safe.csv --csv
repeat the job:
  exit: 0
  csv:
  - payout,period,owner,name,account,amount,currency,carried,note,serial
  - Dec,2026-12,Bob,Bob,NL91ABNA0417164300,181.37,EUR,0.00,,1798848000
  - Dec,2026-12,Pia,Pia,pia@example.org,193.88,EUR,0.00,,1798848000
  - Dec,2026-12,Sam,Sam,AT611904300234573201,0.00,EUR,10.41,below minimum,1798848000
  - Dec,2026-12,Wes,Wes,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,104.12,EUR,0.00,,1798848000
  - Dec,2026-12,ann-muller,Ann Müller,DE02120300000000202051,416.49,EUR,0.00,,1798848000
  - Dec,2026-12,service:homeless,service:homeless,,0.00,EUR,93.71,no owner,1798848000

# $ payout Dec --statements dec
write statements:
  exit: 0
  dec/Bob.html: written
  dec/Pia.html: written
  dec/Sam.html: written
  dec/Wes.html: written
  dec/ann-muller.html: written
  dec/anonymous.json: written
  dec/payout.json: written

# $ verify dec/payout.json
verify the record:
  exit: 0

# $ verify dec/payout.json
verify the forged record:
  exit: 1

# $ payout Again --period 2026-12
pay December twice:
  exit: 1

# $ payout Dec --paid --json
mark December:
  exit: 0
  state: paid

# $ payout Dec --paid
mark it again:
  exit: 0

# $ payout Dec --undo
undo what is paid:
  exit: 1

# $ payout Unknown --paid
mark an unknown payout:
  exit: 1

# $ backup january.backup
back up:
  exit: 0
  january.backup: written

# $ verify january.backup
verify the backup:
  exit: 0

# $ status
monitor:
  exit: 0

# $ fleet apply fleet.csv --json
apply the edits:
  exit: 0
  changes:
  - kind='owner' action='change' id='Bob'
  - kind='follower' action='change' id='p'
  - kind='follower' action='change' id='homeless'

# $ rewards --period 2027-01 --json
report January:
  exit: 0
  state: closed
  followers:
  - follower='a' uptime_percent=90.32 points=21200
  - follower='b' uptime_percent=100.0 points=12400
  - follower='homeless' uptime_percent=100.0 points=5580
  - follower='p' uptime_percent=100.0 points=18200
  - follower='small' uptime_percent=100.0 points=620
  - follower='w' uptime_percent=100.0 points=6200

# $ payout Jan --period 2027-01 --sepa jan.xml --execute-on 2027-02-05 --json
pay January:
  exit: 0
  total: '1304.10'
  carried_in: '104.12'
  owners:
  - owner='Bob' amount='422.61' carried='0.00'
  - owner='Pia' amount='336.58' carried='0.00'
  - owner='Sam' amount='21.75' carried='0.00'
  - owner='Wes' amount='113.41' carried='0.00'
  - owner='ann-muller' amount='409.75' carried='0.00'
  payment_files.left_out:
  - owner='Pia' amount='336.58'
  - owner='Wes' amount='113.41'
  jan.xml:
  - '2027-02-05'
  - DE89370400440532013000
  - Jan-E1AC7D61548E59A9 422.61 Bob BE68539007547034 Payout Jan for 2027-01
  - Jan-B99E978E51BE46C6 21.75 Sam AT611904300234573201 Payout Jan for 2027-01
  - Jan-7B52ACFEA92265B3 409.75 Ann Muller DE02120300000000202051 Payout Jan for 2027-01
  - sha256 c9e1e4640190313d

# $ payout Jan --paid --json
mark January:
  exit: 0
  state: paid

# $ fleet excuse t-2 --group north --from 2027-01-20T00:00Z --until 2027-01-23T00:00Z --reason switch
excuse after the payout:
  exit: 0

# $ payout Feb --period current --dry-run --json
preview the back pay:
  exit: 0
  corrections:
  - period='2027-01' follower='a' amount='27.89'

# $ cli REWARD ADJUST a 120 goodwill t-3
adjust points:
  exit: 0
  text:
  - '1320'

# $ payout Points --min 500 --no-members --csv
pay points:
  exit: 1

# $ payout Points --min 1 --json
repeat with another minimum:
  exit: 1

# $ payout Points --paid
mark the points:
  exit: 1

# $ payouts --json
list the payouts:
  exit: 0
  payouts:
  - payout='Jan' state='paid' period='2027-01' total='1304.10' points=64200
  - payout='Dec' state='paid' period='2026-12' total='895.86' points=57200
  - payout='Wrong' state='undone' period='2026-12' total='9062.86' points=57200
