# $ fleet apply fleet.csv
apply the sheet:
  exit: 0

# $ SUPER_NODE_PAYOUTS__POOL=400 payout Dec --period 2026-12 --dry-run --json
pool:
  exit: 0
  total: '399.98'

# $ SUPER_NODE_PAYOUTS__POOL=400 payout Dec --period 2026-12 --pool 2,500 --dry-run --json
option beats variable:
  exit: 0
  budget: '2500.00'

# $ SUPER_NODE_PAYOUTS__RATE=2 payout Dec --period 2026-12 --dry-run --json
rate:
  exit: 0
  total: '174.83'

# $ SUPER_NODE_PAYOUTS__RATE=20 SUPER_NODE_PAYOUTS__POOL=null payout Dec --period 2026-12 --dry-run --json
rate without a pool:
  exit: 0
  total: '1748.38'

# $ SUPER_NODE_PAYOUTS__RATE=1.125 payout Dec --period 2026-12 --dry-run --json
rate with three decimals:
  exit: 0
  total: '67.50'

# $ SUPER_NODE_PAYOUTS__STEPS='{"95":1}' payout Dec --period 2026-12 --dry-run --json
steps:
  exit: 0
  services:
  - follower='b' factor='0'
  - follower='p' factor='1'
  - follower='w' factor='1'
  - follower='a' factor='1'

# $ SUPER_NODE_PAYOUTS__MINIMUM=150 payout Dec --period 2026-12 --dry-run --json
minimum:
  exit: 0
  total: '885.60'

# $ SUPER_NODE_PAYOUTS__BASIS=points payout Dec --period 2026-12 --dry-run --json
basis:
  exit: 0
  plan.basis: points

# $ SUPER_NODE_PAYOUTS__CURRENCY=JPY payout Dec --period 2026-12 --dry-run --json
currency:
  exit: 0
  total: '998'

# $ SUPER_NODE_PAYOUTS__DECIMALS=0 payout Dec --period 2026-12 --dry-run --json
decimals:
  exit: 0
  total: '998'

# $ SUPER_NODE_PAYOUTS__MIN_MEASURED_PERCENT=99 payout Nov --period 2026-11 --dry-run --json
measured time:
  exit: 0
  plan.min_measured_percent: 99

# $ payout Dec --period 2026-12 --pool 2.500 --dry-run --json
euros with three decimals:
  exit: 2

# $ payout Dec --period 2026-12 --config other.yaml --dry-run --json
preview with another file:
  exit: 0
  budget: '1000.00'

# $ SUPER_NODE_PAYOUTS__POOL=400 payout Income --period 2026-12 --sepa income.xml
pay what came in:
  exit: 0
  income.xml:
  - '2027-01-02'
  - DE89370400440532013000
  - Income-D8EAEC0096F6FC5D 79.70 Bob NL91ABNA0417164300 Payout Income for 2026-12
  - Income-96933FC8FBAE4F28 183.02 Ann Muller DE02120300000000202051 Payout Income for 2026-12
  - sha256 9e2dfaad1925b733

# $ SUPER_NODE_PAYOUTS__POOL=400 payout Income --period 2026-12 --sepa income.xml
repeat that job:
  exit: 0

# $ SUPER_NODE_PAYOUTS__POOL=400 payout Income --undo --yes
undo it:
  exit: 0

# $ SUPER_NODE_PAYOUTS__RATE=20 SUPER_NODE_PAYOUTS__POOL=null payout Rate --period 2026-12 --json --yes
pay a rate:
  exit: 0
  total: '1748.38'

# $ payout Rate --paypal rate.csv
export the rate later:
  exit: 0
  rate.csv:
  - pia@example.org,400.00,EUR,Rate-0E170D65754FF99B,Payout Rate for 2026-12,PAYPAL

# $ payout Rate --undo --yes
undo the rate:
  exit: 0

# $ payout Dec --period 2026-12 --sepa dec.xml --safe dec.csv --yes
pay December:
  exit: 0
  dec.csv:
  - token_type,token_address,receiver,amount,id
  - erc20,0x1aBaEA1f7C830bD89Acc67eC4af516284b1bC33c,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,114.39,
  dec.xml:
  - '2027-01-02'
  - DE89370400440532013000
  - Dec-C776E99FA47EE698 199.26 Bob NL91ABNA0417164300 Payout Dec for 2026-12
  - Dec-F8C40E97587DC61F 457.56 Ann Muller DE02120300000000202051 Payout Dec for 2026-12
  - sha256 b130e832f10cf8a1

# $ payout Dec --period 2026-12 --config other.yaml --dry-run --json
preview a paid period with another file:
  exit: 0
  budget: '700.00'

# $ payout Dec --period 2026-12 --pool 400 --json
list with another pool:
  exit: 0
  state: complete
  budget: '1000.00'

# $ payout Dec --period 2026-12 --pool 400 --paypal 400.csv
export with another pool:
  exit: 1

# $ SUPER_NODE_PAYOUTS__POOL=300 payout Dec --period 2026-12 --paypal 300.csv
export with another variable:
  exit: 1

# $ payout Dec --sepa later.xml --execute-on 2027-01-08
export for a later day:
  exit: 0
  later.xml:
  - '2027-01-08'
  - DE89370400440532013000
  - Dec-C776E99FA47EE698 199.26 Bob NL91ABNA0417164300 Payout Dec for 2026-12
  - Dec-F8C40E97587DC61F 457.56 Ann Muller DE02120300000000202051 Payout Dec for 2026-12
  - sha256 c79001f654545ec9

# $ payout Dec --period 2026-12 --sepa dec.xml --safe dec.csv
repeat the first export:
  exit: 0

# $ payout Dec --sepa later.xml --execute-on 2027-01-08
export over the wrong file:
  exit: 1

# $ payout Dec --sepa corrected.xml
export with the corrected payer:
  exit: 0
  corrected.xml:
  - '2027-01-02'
  - BE68539007547034
  - Dec-C776E99FA47EE698 199.26 Bob NL91ABNA0417164300 Payout Dec for 2026-12
  - Dec-F8C40E97587DC61F 457.56 Ann Muller DE02120300000000202051 Payout Dec for 2026-12
  - sha256 b0825ec706872b75

# $ SUPER_NODE_PAYOUTS__TOKEN=0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359 payout Dec --safe corrected.csv
export with a corrected token:
  exit: 0
  corrected.csv:
  - token_type,token_address,receiver,amount,id
  - erc20,0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,114.39,

# $ payout Dec --paid
mark December:
  exit: 0

# $ payout Jan --period 2027-01 --json
pay January:
  exit: 0
  budget: '1000.00'
