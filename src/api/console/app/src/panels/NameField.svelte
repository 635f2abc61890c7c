<!-- A field for the name of a user or a team, which suggests names while one is typed. -->
<script lang="ts">
  import { suggest } from '../api/members'
  import Field from '../ui/Field.svelte'
  import { t } from '../words/words'

  let { isTeam, takesAddress = false, value = $bindable('') }: { isTeam: boolean; takesAddress?: boolean; value?: string } = $props()
  const TYPING_MS = 150
  const id = $props.id()
  let suggested = $state.raw({ users: [] as string[], teams: [] as string[] })

  $effect(() => {
    const [typed, left] = [value.trim(), new AbortController()]
    // Without suggestions, a name can still be typed in full.
    const timer = setTimeout(() => typed && suggest(typed, left.signal).then((names) => (suggested = names), () => {}), TYPING_MS)
    return () => {
      clearTimeout(timer)
      left.abort()
    }
  })
</script>

<Field label={t(isTeam ? 'team_name' : takesAddress ? 'signin_who' : 'signin_user')} required autocomplete="off" autocapitalize="none" list={id} bind:value />
<datalist {id}>{#each isTeam ? suggested.teams : suggested.users as name (name)}<option value={name}></option>{/each}</datalist>
