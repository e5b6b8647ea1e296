# $ fleet apply fleet.yaml
apply fractional weights:
  exit: 2

# $ fleet apply fleet.yaml --scale-weights 2
scale the weights:
  exit: 0

# $ payout W50 --period 2026-W50
pay without a pool:
  exit: 2

# $ SUPER_NODE_PAYOUTS__POOL=2.500 payout W50 --period 2026-W50 --dry-run --json
three decimals in a variable:
  exit: 0
  budget: '2.500000000000000000'

# $ payout W50 --period 2026-W50 --pool 1.125 --safe w50.csv
three decimals in the option:
  exit: 0
  w50.csv:
  - token_type,token_address,receiver,amount,id
  - native,,0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359,0.675000000000000000,
  - native,,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,0.225000000000000000,

# $ payout W51 --period 2026-W51 --pool 0.875 --safe w51.csv
less than one coin:
  exit: 0
  w51.csv:
  - token_type,token_address,receiver,amount,id
  - native,,0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359,0.525000000000000000,
  - native,,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,0.175000000000000000,

# $ payout W52 --period 2026-W52 --config gnosis.yaml --safe w52.csv
dollars on Gnosis Chain:
  exit: 0
  w52.csv:
  - token_type,token_address,receiver,amount,id
  - native,,0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359,75.00,
  - native,,0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed,25.00,

# $ payout W53 --period 2026-W53 --config euros.yaml --safe w53.csv
euros as coins:
  exit: 1

# $ payout W01 --period 2027-W01 --config euros.yaml --safe w01.csv --paypal w01-paypal.csv
euros as coins beside PayPal:
  exit: 1
