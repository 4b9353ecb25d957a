# fish completion of gomsgctl, which tells the words that fit.
function __gomsgctl_offers
    set -l words (commandline -opc)
    set -l typed (commandline -ct)
    set -l offers ($words[1] __complete $words[2..] "$typed" 2>/dev/null)

    if set -q offers[1]
        printf '%s\n' $offers
    else
        __fish_complete_path "$typed"
    end
end

complete -c gomsgctl -f -a '(__gomsgctl_offers)'
